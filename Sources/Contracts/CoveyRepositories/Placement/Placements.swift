package import CoveyModel

/// What the scheduler reads: the nodes with their reservations, and the VMs that wait.
package struct Placements: Sendable {
    /// The reason of ``Condition/scheduled`` while no node has room.
    package static let noCapacity = "Unschedulable"

    let core: RepositoryCore
    var table: ResourceTable<VirtualMachine> { ResourceTable(core: core) }
    var reservations: Reservations { Reservations(core: core) }

    /// The nodes by name.
    ///
    /// - Parameter local: The caller's node, which is present even if the store has no heartbeats.
    package func view(from local: NodeID) async throws -> ClusterView {
        var view = try await nodes(from: local).view
        let held = try await reservations.list(KeySpace.reservations)
        for index in view.members.indices {
            view.members[index].reservations = held[view.members[index].node.metadata.id] ?? []
        }
        return view
    }

    /// The VMs that have no node, or wait for capacity on theirs.
    package func queue() async throws -> Listing<VirtualMachine> {
        let (entries, revision) = try await core.store.list(KeySpace.pendingMachines)
        let (found, setAside) = try await table.load(indexed: entries)
        return Listing(items: found.map(\.resource), setAside: setAside, revision: revision)
    }

    /// How many VMs ``queue()`` has.
    package func queueLength() async throws -> Int { try await core.store.list(KeySpace.pendingMachines).entries.count }

    /// What a VM asks of the nodes of a view.
    package func demand(of machine: VirtualMachine, in view: ClusterView) async throws -> Demand {
        let spec = machine.spec
        var demand = Demand(Reservation(machine, isRunning: spec.wanted != .stopped))
        demand.boundTo = machine.status.node
        guard demand.boundTo == nil else { return demand }
        (demand.requirements.driver, demand.requirements.accel) = (spec.driver, spec.accel)
        demand.requirements.acceptsFirecracker = spec.awaitsDriver && spec.obstacleToFirecracker == nil
        (demand.requirements.cpus, demand.requirements.memory) = (spec.cpus, spec.memory)
        demand.requirements.needsNetwork = !spec.networks.isEmpty
        if let id = spec.imageID {
            let image = try await Images(core).get(id)
            (demand.requirements.architecture, demand.imageOwner) = (image.spec.architecture, image.status.node)
        }
        for mount in spec.volumes {
            // A VM whose volume was lost with its node is placed anywhere, and its start reports that.
            guard let id = mount.volumeID,
                let node = try await ifFound({ try await Volumes(core).get(id) })?.status.node
            else { continue }
            demand.pins[node] = "volume \(mount.volume) is on another node"
        }
        // A node that the daemon has chosen binds the VM only while it is a member.
        if let node = spec.placement?.nodeID,
            spec.placement?.node != nil || !spec.shares.isEmpty
                || view.members.contains(where: { $0.node.metadata.id == node })
        {
            demand.pins[node] =
                spec.shares.isEmpty ? "the VM asks for another node" : "the VM shares a directory of another node"
        }
        // The nodes of a hand-configured store join one by one, and until then get only VMs that name them.
        let nodes = view.members.map(\.node)
        if demand.pins.isEmpty, nodes.contains(where: { $0.status.address != nil }) {
            for node in nodes where node.status.address == nil {
                demand.excluded[node.metadata.id] = "it has not joined the cluster"
            }
        }
        if let limit = view.vmsPerNode[machine.metadata.tenant] {
            for member in view.members
            where member.reservations.count(where: { $0.tenant == machine.metadata.tenant }) >= limit {
                demand.excluded[member.node.metadata.id] = "the tenant's quota allows \(limit) of its VMs there"
            }
        }
        guard !spec.ports.isEmpty else { return demand }
        for node in nodes.map(\.metadata.id) where demand.excluded[node] == nil {
            let taken = try await PortClaims(core).claimed(spec.ports, on: node).map(\.hostPort).min()
            demand.excluded[node] = taken.map { "another VM publishes port \($0)" }
        }
        return demand
    }

    /// Waits until a scheduling pass that began at a revision may have another result, or until a time.
    ///
    /// - Parameter isWaiting: Whether VMs remain queued, so that changes of capacity matter too.
    package func waitForChange(
        after revision: Revision, isWaiting: Bool, until time: Duration, clock: StoreClock
    ) async throws {
        let prefixes =
            [KeySpace.pending, KeySpace.presences]
            + (isWaiting ? [KeySpace.reservations, KeySpace.nodes, KeySpace.tenants] : [])
        try await core.store.changed(prefixes, after: revision, until: time, clock: clock)
    }
}
