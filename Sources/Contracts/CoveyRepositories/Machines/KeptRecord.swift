internal import CoveyModel
internal import Synchronization

/// A VM's record as its ``MachineWriter`` last read or wrote it.
final class KeptRecord: Sendable {
    private struct State {
        /// Boxed, because a node has one of these for each of thousands of stopped VMs.
        var machine: (any Sendable)?
        var changes = 0

        @discardableResult
        mutating func replace(_ new: VirtualMachine?) -> Int {
            (machine, changes) = (new.map { $0 as any Sendable }, changes + 1)
            return changes
        }
    }

    private let state = Mutex(State())

    var machine: VirtualMachine? { state.withLock { $0.machine as? VirtualMachine } }

    func drop() { state.withLock { _ = $0.replace(nil) } }

    /// Keeps the result of a call, unless it is another node's or something else happened during the call.
    func replace(on node: NodeID, by call: () async throws -> VirtualMachine) async throws -> VirtualMachine {
        let before = state.withLock { $0.replace(nil) }
        var own: VirtualMachine?
        defer { state.withLock { _ = $0.replace($0.changes == before ? own : nil) } }
        let machine = try await call()
        if machine.status.node == node { own = machine }
        return machine
    }
}
