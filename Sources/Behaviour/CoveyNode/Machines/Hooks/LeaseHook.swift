internal import CoveyModel
internal import CoveyVMM

/// Holds back a suspend, a fork, a snapshot or a stop that has to wait for a lease on the VM's disks, and a pause or a
/// resume during the pause for a backup.
struct LeaseHook: PlanHook {
    let vm: MachineContext

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        let activity: Activity
        switch action {
        case .pause, .resume: return vm.run?.isPausedForBackup == true ? .nothing : action
        case .suspend: activity = .suspend
        case .fork: activity = .capture
        // Other guests are not paused for a copy.
        case .stop(.graceful, _) where vm.run?.vmm is any HoldingVMM && machine.spec.hold == nil: activity = .stop
        default: return action
        }
        return vm.node.leases.allows(activity, on: .root(vm.id)) ? action : .nothing
    }
}
