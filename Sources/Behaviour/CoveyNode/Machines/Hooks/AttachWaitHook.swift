internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

/// Keeps a VM with `--rm` whose program has exited until its creator has attached to this daemon, so that no output is lost.
final class AttachWaitHook: PlanHook {
    /// From the VM's start. The client may have died.
    static let patience = Duration.seconds(60)
    /// From the end of a run that another daemon started. A client that is still there retries several times a second.
    static let reconnectPatience = Duration.seconds(5)
    /// An attach has no message to the worker.
    static let interval = Duration.milliseconds(200)

    private let vm: MachineContext
    private let channels: ExecChannels
    /// The run that the worker found; 0 for a new VM.
    private var inheritedRun: Int64?
    /// The uptime at which that run was first due for deletion.
    private var inheritedRunEnd: Duration?

    init(_ vm: MachineContext, channels: ExecChannels) {
        self.vm = vm
        self.channels = channels
    }

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        inheritedRun = inheritedRun ?? machine.status.runGeneration
        guard action == .markForDeletion, machine.spec.awaitsAttach, machine.spec.wanted != .stopped,
            !channels.channels(vm.id).contains(where: { $0.id == mainExecID && $0.wasAttached }),
            isClientExpected(machine)
        else { return action }
        vm.alarms.wake(by: vm.clock.uptime() + Self.interval)
        return .nothing
    }

    private func isClientExpected(_ machine: VirtualMachine) -> Bool {
        guard machine.status.runGeneration == inheritedRun else {
            let age = vm.clock.now().since(machine.status.startedAt ?? machine.metadata.createdAt)
            return (.zero..<WorkClock.stretched(Self.patience)).contains(age)
        }
        let end = inheritedRunEnd ?? vm.clock.uptime()
        inheritedRunEnd = end
        return vm.clock.uptime() - end < WorkClock.stretched(Self.reconnectPatience)
    }
}
