internal import CoveyModel
internal import CoveyVMM

/// Holds back a suspend, fork or snapshot while the VM's disks are copied, and a clean stop of a guest that is held for it.
struct DiskCopyHook: PlanHook {
    let vm: MachineContext
    let copies: DiskCopies

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        guard copies.usesVMM(of: machine.metadata.id) else { return action }
        if case .stop(.graceful, _) = action, vm.run?.vmm is any HoldingVMM, machine.spec.hold == nil {
            return .nothing
        }
        return action == .suspend || action == .fork ? .nothing : action
    }
}
