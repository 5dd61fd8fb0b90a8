internal import CoveyModel
internal import CoveyRepositories

/// Supports a host shutdown without the store: keeps what that needs to know, and stores its hold when that is possible.
struct ShutdownHook: PreplanHook, AdmissionHook, ReconcileHook {
    let vm: MachineContext

    func preplan() async throws {
        guard let hold = vm.slot.state.unstoredHold else { return }
        _ = try await ifFound { try await vm.store.updateSpec { if !$0.deleting { $0.hold = hold } } }
        vm.slot.update { $0.unstoredHold = nil }
    }

    func admit(_ machine: VirtualMachine) -> Bool {
        guard vm.slot.state.unstoredHold == nil else { return false }
        reconcile(machine)
        return true
    }

    func reconcile(_ machine: VirtualMachine) {
        vm.slot.update {
            $0.lastKnown = (machine.metadata.name, machine.spec.stopTimeout, machine.spec.isHighlyAvailable)
        }
    }
}
