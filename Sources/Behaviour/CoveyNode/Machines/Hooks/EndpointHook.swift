internal import CoveyModel
internal import CoveyRepositories

/// Publishes a VM's name and addresses to the other nodes of a cluster.
final class EndpointHook: ReconcileHook {
    private let vm: MachineContext
    private var published: Endpoint?

    init(_ vm: MachineContext) { self.vm = vm }

    func reconcile(_ machine: VirtualMachine) async throws {
        let endpoint = Endpoint(machine, on: vm.node.id)
        guard vm.settings.address != nil, !machine.spec.deleting, endpoint != published else { return }
        try await vm.store.publish(endpoint)
        published = endpoint
    }
}
