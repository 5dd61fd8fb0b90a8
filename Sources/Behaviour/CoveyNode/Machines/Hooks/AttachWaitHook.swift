internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

/// Keeps a VM with `--rm` whose program has exited before its creator has attached, so that no output is lost.
final class AttachWaitHook: PlanHook {
    /// From the VM's start. The client may have died.
    static let patience = Duration.seconds(60)
    /// An attach has no message to the worker.
    static let interval = Duration.milliseconds(200)

    private let vm: MachineContext
    private let channels: ExecChannels

    init(_ vm: MachineContext, channels: ExecChannels) {
        self.vm = vm
        self.channels = channels
    }

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        guard action == .markForDeletion, machine.spec.awaitsAttach, machine.spec.wanted != .stopped,
            !channels.channels(vm.id).contains(where: { $0.id == mainExecID && $0.wasFollowed })
        else { return action }
        let age = vm.clock.now().since(machine.status.startedAt ?? machine.metadata.createdAt)
        guard (.zero..<WorkClock.stretched(Self.patience)).contains(age) else { return action }
        vm.alarms.wake(by: vm.clock.uptime() + Self.interval)
        return .nothing
    }
}
