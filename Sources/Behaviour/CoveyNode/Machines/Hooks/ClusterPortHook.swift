internal import CoveyModel
internal import CoveyRepositories

/// Tells all nodes whether a VM takes the connections of its cluster ports. It runs after the hooks that set conditions.
struct ClusterPortHook: ReconcileHook {
    let vm: MachineContext

    func reconcile(_ machine: VirtualMachine) async throws {
        guard machine.spec.isBackend else { return }
        _ = try await ifFound { try await vm.store.publishBackend() }
    }
}
