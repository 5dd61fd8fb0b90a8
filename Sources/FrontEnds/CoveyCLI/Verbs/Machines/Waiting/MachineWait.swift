internal import CoveyClient
internal import CoveyModel

/// Waits until a machine is what the user wants to see; also over a daemon that is replaced.
struct MachineWait: Sendable {
    let goal: WaitGoal
    let limit: Duration?

    /// Returns the machine as it was seen last; nil where it is gone.
    ///
    /// Errors: the machine's own where it failed on the way; ``ErrorCode/deadline``; ``ErrorCode/notFound``;
    /// ``ErrorCode/conflict`` for the end of a program that the machine has not.
    @discardableResult
    func wait(_ client: CoveyClient, _ name: String) async throws -> VirtualMachine? {
        do {
            return try await bounded(name) { try await seen(client, name) }
        } catch let error as CoveyError where error.code == .notFound && goal == .deleted {
            // It is gone already.
            return nil
        }
    }

    private func seen(_ client: CoveyClient, _ name: String) async throws -> VirtualMachine? {
        // Watch by id, because the name can be reused.
        var known = try await client.machines.get(name)
        let first = known.metadata
        let last = try await client.reconnecting(includingStore: true) {
            // The VM's own error also ends the watch. It is thrown below, where it cannot be mistaken for an outage.
            try await client.machines.watchUntil(first.id) { (try? reached($0)) != false }
        }
        guard var last else {
            // With --rm, the deletion may be the first change that the watch reports.
            guard goal == .exit, let code = try? await client.machines.waitForExit("\(first.id)") else {
                throw CoveyError.notFound("vm", first.name)
            }
            (known.status.phase, known.status.exitCode) = (.deleting, code)
            return known
        }
        if goal == .exit, last.status.exitCode == nil, last.status.phase == .running {
            // Only the daemon knows whether the image supplies a command.
            last.status.exitCode = try await client.machines.waitForExit("\(first.id)")
        }
        _ = try reached(last)
        return last
    }

    /// Whether it is what is waited for.
    func reached(_ machine: VirtualMachine) throws(CoveyError) -> Bool {
        if machine.isIdleSleeper { return goal == .running || goal == .ready }
        let phase = machine.status.phase
        switch goal {
        case .deleted: return false
        case .stopped: return phase == .stopped || phase == .failed
        case .exit: return try machine.hasExited(image: ImageConfiguration())
        case .running, .ready:
            if phase == .failed {
                throw machine.status.lastError
                    ?? CoveyError(
                        .failure, "vm \(machine.metadata.name) failed", remedy: "for details: covey vm inspect")
            }
            guard phase == .running else { return false }
            guard goal == .ready else { return true }
            let ready = machine.status.conditions.first { $0.type == .ready }
            return ready.map { $0.state == .yes } ?? machine.status.timeline.contains { $0.stage == "ready" }
        }
    }

    private func bounded(
        _ name: String, _ body: @escaping @Sendable () async throws -> VirtualMachine?
    ) async throws -> VirtualMachine? {
        try await withThrowingTaskGroup(of: VirtualMachine?.self) { group in
            group.addTask { try await body() }
            if let limit {
                group.addTask {
                    // The deadline itself: what is waited for cancels it.
                    try await Task.sleep(for: limit)
                    throw CoveyError(.deadline, "vm \(name) was not \(goal.state) within \(limit.text)")
                }
            }
            defer { group.cancelAll() }
            guard let first = try await group.next() else { throw CancellationError() }
            return first
        }
    }
}

extension WaitGoal {
    /// What a machine is then.
    fileprivate var state: String {
        switch self {
        case .running, .ready, .stopped, .deleted: rawValue
        case .exit: "finished with its command"
        }
    }
}
