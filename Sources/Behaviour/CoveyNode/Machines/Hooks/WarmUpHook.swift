internal import CoveyModel

/// Delays the pause of a pool's VM until its guest has its identity.
struct WarmUpHook: PlanHook {
    /// After this time the VM is paused anyway, and gets its identity when it is claimed.
    private static let limit = Duration.seconds(30)

    let vm: MachineContext

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        guard action == .pause, machine.spec.waitsInPool, let run = vm.run, !run.state.isWarm,
            run.state.setupError == nil, let started = run.state.cpusStartedAt,
            vm.clock.uptime() < started + Self.limit
        else { return action }
        vm.alarms.wake(by: started + Self.limit)
        return .nothing
    }
}
