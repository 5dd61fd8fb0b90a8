internal import CoveyModel

/// Gives a member that is resumed common locks with the writers that have joined during its pause.
final class PausedReaderHook: ReconcileHook {
    private let vm: MachineContext
    private let servers: ShareServers
    private var wasPaused = false

    init(_ vm: MachineContext, servers: ShareServers) {
        self.vm = vm
        self.servers = servers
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
