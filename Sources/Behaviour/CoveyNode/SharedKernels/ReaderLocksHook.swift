internal import CoveyModel

/// Gives a member that is resumed common locks with the writers that have joined during its pause, and reports where a
/// member has none.
final class ReaderLocksHook: MessageHook, ReconcileHook {
    /// Some of its locks do not reach a writer that has joined.
    struct Separate: WorkerMessage {
        let reason: String
    }

    private let vm: MachineContext
    private let servers: ShareServers
    private var wasPaused = false

    init(_ vm: MachineContext, servers: ShareServers) {
        self.vm = vm
        self.servers = servers
    }

    func handle(_ message: any WorkerMessage) async throws {
        guard let separate = message as? Separate else { return }
        try await vm.setCondition(
            .separateLocks, .yes, reason: "LateWriter",
            "its locks may not reach a container that has begun to write to its bind mount: \(separate.reason); "
                + "restart it")
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard let run = vm.run, !run.state.isPaused, !run.isFrozenForPause else {
            wasPaused = vm.run != nil
            return
        }
        guard wasPaused, run.servingSession != nil else { return }
        wasPaused = false
        if let member = run.member { await servers.catchUp(member.member, in: member.kernel) }
    }
}
