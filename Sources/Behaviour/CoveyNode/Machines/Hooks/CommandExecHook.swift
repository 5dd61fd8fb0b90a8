internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Deletes a VM from a pool that was claimed with `--rm` once its command has exited, whatever became of the client.
final class CommandExecHook: MessageHook, ReconcileHook {
    /// How long the VM may run without its command: the client has to start it, and may have died.
    static let patience = Duration.seconds(120)

    /// Time for the client of a command that has exited at once to attach to its output.
    static let linger = Duration.seconds(2)

    private let vm: MachineContext
    private let channels: ExecChannels
    private var awaited: String?
    private var hasExited = false
    private var due: Duration?

    init(_ vm: MachineContext, channels: ExecChannels) { (self.vm, self.channels) = (vm, channels) }

    func handle(_ message: any WorkerMessage) {
        if let recorded = message as? ActiveRun.ExecRecorded, recorded.exec == awaited { hasExited = true }
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        let spec = machine.spec
        awaited = spec.commandExec
        guard let awaited, spec.removeWhenStopped, !spec.isProtected, !spec.deleting, let run = vm.run?.state,
            run.isServing, !run.isPaused
        else {
            due = nil
            return
        }
        let (channel, now) = (channels.channels(vm.id).first { $0.id == awaited }, vm.clock.uptime())
        let isOver = hasExited || channel?.exitCode != nil
        // Nothing announces the start of an exec, or its loss with the guest agent.
        let linger = now + WorkClock.stretched(Self.linger)
        let due =
            isOver
            ? min(self.due ?? linger, linger)
            : (channel == nil ? self.due : nil) ?? now + WorkClock.stretched(Self.patience)
        self.due = due
        guard now >= due else { return vm.alarms.wake(by: due) }
        try await vm.store.updateSpec { if $0.markDeleted(because: .finished) { $0.wanted = .stopped } }
    }
}
