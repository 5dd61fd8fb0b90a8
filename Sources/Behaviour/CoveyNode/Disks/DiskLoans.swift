internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// The machines whose disks are being copied: they do not start meanwhile.
///
/// Who copies lends first and looks at the machine's phase then; a start stores its phase first and looks for a loan
/// then. At least one of the two sees the other.
final class DiskLoans: Sendable {
    private struct Loan {
        var readers = 0
        var isExclusive = false
    }

    private let machines = Mutex<[MachineID: Loan]>([:])
    private let returned = CallbackSlot<@Sendable (MachineID) -> Void>()

    private let recallable = Mutex<[MachineID: Task<Void, any Error>]>([:])

    /// None is lent.
    init() {}

    /// Says whom to tell when a machine's disk is not lent any more: a start may wait for it.
    func whenReturned(_ body: @escaping @Sendable (MachineID) -> Void) { returned.set(body) }

    /// Whether a machine's disk is being copied.
    func isLent(_ id: MachineID) -> Bool { machines.withLock { $0[id] != nil } }

    /// Whether a copy guest has a VM's disk.
    func isExclusive(_ id: MachineID) -> Bool { machines.withLock { $0[id]?.isExclusive == true } }

    /// Lends a machine's disk for the time of `body`. Errors: ``ErrorCode/conflict`` while a copy guest has it.
    func lend<T: Sendable>(_ id: MachineID, _ body: () async throws -> T) async throws -> T {
        let isFree = machines.withLock { machines in
            if machines[id]?.isExclusive == true { return false }
            machines[id, default: Loan()].readers += 1
            return true
        }
        guard isFree else {
            throw CoveyError(
                .conflict, "the VM's disk is in use by covey cp", remedy: "try again when the copy has finished",
                resource: ResourceReference("vm", "\(id)"), retryable: true)
        }
        defer { release(id) }
        return try await body()
    }

    /// Lets `body` read a disk unless a copy guest has it, and cancels it when one needs it. It does not hold up a start.
    func lendUntilRecalled(_ id: MachineID, _ body: @escaping @Sendable () async throws -> Void) async throws {
        let task = recallable.withLock { tasks in
            tasks[id] = isExclusive(id) ? nil : Task { try await body() }
            return tasks[id]
        }
        guard let task else { return }
        defer { recallable.withLock { $0[id] = nil } }
        let result = await withTaskCancellationHandler {
            await task.result
        } onCancel: {
            task.cancel()
        }
        try Task.checkCancellation()
        if !task.isCancelled { try result.get() }
    }

    /// Lends a disk for writing, until ``release(_:)``. Returns false if it is lent already.
    func acquireExclusively(_ id: MachineID) async -> Bool {
        let isFree = machines.withLock { machines in
            guard machines[id] == nil else { return false }
            machines[id] = Loan(isExclusive: true)
            return true
        }
        guard isFree else { return false }
        let reader = recallable.withLock { $0[id] }
        reader?.cancel()
        _ = await reader?.result
        return true
    }

    /// Ends one loan.
    func release(_ id: MachineID) {
        machines.withLock { machines in
            let left = (machines[id]?.readers ?? 0) - 1
            machines[id] = left > 0 ? Loan(readers: left) : nil
        }
        returned.callback?(id)
    }
}
