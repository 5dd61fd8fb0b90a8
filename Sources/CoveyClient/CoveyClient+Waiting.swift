package import CoveyModel

extension CoveyClient {
    /// Waits until a condition holds for a VM, also across a restart of the daemon.
    ///
    /// - Returns: The VM; nil if it is deleted.
    /// - Throws: ``ErrorCode/deadline`` after `limit`.
    package func waitForMachine(
        _ id: MachineID, within limit: Duration, until holds: @escaping @Sendable (VirtualMachine) -> Bool
    ) async throws -> VirtualMachine? {
        try await withThrowingTaskGroup(of: VirtualMachine?.self) { group in
            group.addTask { try await reconnecting { try await watchMachine(id, until: holds) } }
            group.addTask {
                try await Task.sleep(for: limit)
                throw CoveyError(.deadline, "timed out after \(limit.text)")
            }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }

    /// Watches a VM until a condition holds, without reconnecting. Returns nil if it is deleted.
    package func watchMachine(
        _ id: MachineID, until holds: @escaping @Sendable (VirtualMachine) -> Bool
    ) async throws -> VirtualMachine? {
        do {
            return try await watchMachines(id.description) { event -> VirtualMachine?? in
                switch event {
                case .changed(let now): return holds(now) ? .some(now) : nil
                case .deleted: return .some(nil)
                case .synced:
                    // A VM that was deleted just as the watch began has no event.
                    _ = try await machine(id.description)
                    return nil
                }
            }
        } catch let error as CoveyError where error.code == .notFound { return nil }
    }
}
