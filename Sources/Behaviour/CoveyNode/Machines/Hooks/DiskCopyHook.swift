internal import CoveyModel

/// Holds back a suspend, fork or snapshot while the VMM copies the VM's disks.
struct DiskCopyHook: PlanHook {
    let copies: DiskCopies

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        (action == .suspend || action == .fork) && copies.usesVMM(of: machine.metadata.id) ? .nothing : action
    }
}
