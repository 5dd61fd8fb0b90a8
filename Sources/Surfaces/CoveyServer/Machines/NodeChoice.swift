internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// Chooses a cluster's node before the scheduler sees the VM: for new volumes, and for a VM that prefers this node.
struct NodeChoice: Sendable {
    let context: ServiceContext
    let tenant: Tenant

    private var repositories: Repositories { context.repositories }
    private var local: NodeID { context.settings.node }

    /// The node of a VM's first volume, claimed or not; nil if it has none.
    func nodeOfVolumes(of spec: MachineSpec) async throws -> NodeID? {
        for id in spec.declaredVolumes.compactMap(\.volumeID) {
            if let node = try await repositories.volumes.get(id).status.node { return node }
        }
        return nil
    }

    /// The node of a VM's volumes; else this node, if the VM can run here; else the scheduler's choice.
    ///
    /// If no node has room, it is one where the VM can wait for that. Nil if its constraints rule out all nodes.
    func node(for spec: MachineSpec) async throws -> NodeID? {
        if let node = try await nodeOfVolumes(of: spec) { return node }
        var view = try await repositories.placements.view(from: local)
        var machine = VirtualMachine(
            metadata: Metadata(
                id: context.ids.next(VirtualMachine.self), name: "", tenant: "\(tenant)", labels: [:],
                createdAt: repositories.now()), spec: spec, status: MachineStatus())
        if spec.claimsAtStart {
            // It replaces the VMs that have its ports, so neither these nor their capacity keep it off this node.
            let replaced = try await repositories.machines.holders(of: spec.declaredPorts, on: local)
            for index in view.members.indices {
                view.members[index].reservations.removeAll { replaced.contains($0.machine) }
            }
            machine.spec.ports = []
        }
        var demand = try await repositories.placements.demand(of: machine, in: view)
        let scheduler = Scheduler(view)
        let running = Resources(spec, isRunning: true)
        for resources in [running, running.diskOnly, .zero] {
            demand.reservation.resources = resources
            if let node = scheduler.choose(for: demand, preferring: local) { return node }
        }
        return nil
    }

    /// The node for a volume whose VM is not known yet: this one, unless it takes no new VMs.
    func nodeForVolume() async throws -> NodeID {
        guard context.peers != nil else { return local }
        let own = try await repositories.nodes.get(local)
        let isTroubled = own.status.conditions.contains { $0.type == .schedulable && $0.state == .no }
        guard own.spec.cordoned || isTroubled else { return local }
        return try await node(for: MachineSpec(image: "")) ?? local
    }
}
