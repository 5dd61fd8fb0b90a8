package import CoveyModel

/// A change of the capacity that VMs hold.
package struct ReservationChange: Sendable {
    package let node: NodeID
    package let machine: MachineID
    /// Nil if it is gone or unreadable.
    package let reservation: Reservation?
}

/// What keeps a copy of the ``ClusterView`` up to date.
extension Placements {
    /// What a view has besides reservations.
    static let nodePrefixes = [KeySpace.nodes, KeySpace.presences, KeySpace.fencedNodes, KeySpace.tenants]

    /// The newest revisions at which this process has changed a reservation, and anything else of a view.
    package var ownWrites: (reservations: Revision, nodes: Revision) { core.viewWrites.newest }

    /// A view without reservations, and a revision that it is not older than.
    package func nodes(from local: NodeID) async throws -> (view: ClusterView, revision: Revision) {
        let nodes = Nodes(core: core)
        let listing = try await nodes.list()
        let present = try await nodes.present().subtracting(try await Fencing(core: core).marks().keys)
        var view = ClusterView(
            members: listing.items.sorted { $0.metadata.name < $1.metadata.name }.map { node in
                .init(node: node, isPresent: node.metadata.id == local || present.contains(node.metadata.id))
            })
        view.vmsPerNode = try await Tenants(core: core).nodeLimits()
        return (view, listing.revision)
    }

    /// Tells of each revision at which ``nodes(from:)`` may have changed. It returns if a watch has fallen behind.
    package func followNodes(after revision: Revision, changed: @escaping @Sendable (Revision) -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for prefix in Self.nodePrefixes {
                group.addTask {
                    for try await case .changes(let batch) in try await core.store.watch(prefix, from: revision.next) {
                        changed(batch.revision)
                    }
                }
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    package func allReservations() async throws -> (changes: [ReservationChange], revision: Revision) {
        let (entries, revision) = try await core.store.list(KeySpace.reservations)
        return (entries.compactMap { change(.put($0)) }, revision)
    }

    /// Tells of each transaction that changes reservations. It returns if the watch has fallen behind.
    package func followReservations(after revision: Revision, changed: ([ReservationChange], Revision) -> Void)
        async throws
    {
        for try await case .changes(let batch) in try await core.store.watch(KeySpace.reservations, from: revision.next)
        {
            changed(batch.events.compactMap(change), batch.revision)
        }
    }

    /// Whether a node is present and as it was seen, and has got no reservation after a revision. It is one read.
    package func isUnchanged(_ node: Node, since revision: Revision, from local: NodeID) async throws -> Bool {
        let id = node.metadata.id
        let keys = [KeySpace.node(id), KeySpace.reserved(id), KeySpace.presence(id), KeySpace.fenced(id)]
        let entries = try await core.store.get(all: keys).entries
        return entries[0]?.modRevision.number == node.metadata.revision && entries[1]?.modRevision ?? .zero <= revision
            && (id == local || entries[2] != nil && entries[3] == nil)
    }

    private func change(_ event: StoreEvent) -> ReservationChange? {
        guard let node = KeySpace.reservingNode(event.key), let machine = MachineID(KeySpace.last(event.key)) else {
            return nil
        }
        let entry: StoreEntry? = if case .put(let entry) = event { entry } else { nil }
        return ReservationChange(node: node, machine: machine, reservation: reservations.decode(entry))
    }
}
