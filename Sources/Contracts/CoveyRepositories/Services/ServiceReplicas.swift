package import CoveyModel

/// What the service controller reads and writes. Only placing a replica costs more with more VMs.
package struct ServiceReplicas: Sendable {
    let core: RepositoryCore
    private var table: ResourceTable<ReplicatedService> { ResourceTable(core: core) }
    private var machines: Machines { Machines(core) }

    /// A service's VMs. Errors: ``ErrorCode/corrupt`` if one cannot be read.
    package func list(of id: ServiceID) async throws -> [VirtualMachine] {
        let loaded = try await machines.table.load(indexed: core.store.list(KeySpace.replicas(id)).entries)
        if let record = loaded.setAside.first { throw CoveyError(.corrupt, record.reason) }
        return loaded.found.map(\.resource)
    }

    /// - Parameter local: The caller's node, which is present even if the store has no heartbeats.
    package func state(of id: ServiceID, from local: NodeID) async throws -> ServiceState {
        let nodes = Nodes(core: core)
        var state = ServiceState(service: try await table.load(id).resource, replicas: try await list(of: id))
        let remote = Set(state.replicas.compactMap(\.status.node)).subtracting([local])
        for node in remote.isEmpty ? [] : remote.subtracting(try await nodes.present()) {
            state.silentNodes[node] = try await Fencing(core: core).terms(of: node)?.terms.hold ?? .zero
        }
        let leaving = state.replicas.filter { $0.spec.service?.departure == .withdrawing }
        guard !leaving.isEmpty || state.replicas.contains(where: { $0.spec.service?.evicted == true }) else {
            return state
        }
        let members = try await nodes.list().items
        state.closedNodes = Set(members.filter { $0.closure != nil }.map(\.metadata.id))
        for replica in leaving {
            let id = replica.metadata.id
            let confirmed = Set(try await core.store.list(KeySpace.withdrawals(id)).entries.map(\.key))
            if !replica.spec.isBackend
                || members.allSatisfy({ confirmed.contains(KeySpace.withdrawal(id, $0.metadata.id)) })
            {
                state.withdrawn.insert(id)
            }
        }
        return state
    }

    /// A slot's next replica, with the ids of those of its volumes that exist. They are found by their names, so that a
    /// restored one takes the place of a lost one.
    ///
    /// - Throws: ``ErrorCode/notFound`` if a volume that the slot has had is gone.
    package func plan(_ service: ReplicatedService, slot: Int) async throws -> VirtualMachine {
        let (replica, lost) = try await survey(service, slot: slot)
        if let error = CoveyError(listing: lost) { throw error }
        return replica
    }

    /// The same, with an error for each volume that is gone.
    package func survey(_ service: ReplicatedService, slot: Int) async throws -> (
        replica: VirtualMachine, lost: [CoveyError]
    ) {
        var replica = service.replica(core.ids.next(VirtualMachine.self), slot: slot)
        // A service from before `cluster init` is no longer tied to its first host.
        if !replica.isPinned, replica.spec.shares.isEmpty, try await Nodes(core: core).isCluster() {
            replica.spec.placement?.nodeID = nil
        }
        var lost: [CoveyError] = []
        for (index, mount) in replica.spec.volumes.enumerated() {
            let entry = try await core.store.get(KeySpace.name(.volume, service.metadata.tenant, mount.volume))
            replica.spec.volumes[index].volumeID = entry.flatMap { VolumeID($0.text) }
            guard entry == nil, mount.volumeID != nil || service.status.volumes.contains(mount.volume) else { continue }
            lost.append(.volumeIsGone(mount.volume, service: service.metadata.name))
        }
        return (replica, lost)
    }

    /// What the scheduler needs to place a new replica.
    ///
    /// - Parameters:
    ///   - outgoing: Replicas that leave once it runs, so that it need not avoid their nodes.
    ///   - freed: Replicas that leave before it starts.
    package func demand(
        of replica: VirtualMachine, outgoing: [VirtualMachine], freed: [VirtualMachine], in view: ClusterView
    ) async throws -> (demand: Demand, view: ClusterView) {
        let outgoingIDs = Set(outgoing.filter { $0.spec.obstacleToOverlap == nil }.map(\.metadata.id))
        let freedIDs = Set(freed.map(\.metadata.id))
        var view = view
        for index in view.members.indices where !outgoingIDs.isEmpty || !freedIDs.isEmpty {
            view.members[index].reservations = view.members[index].reservations.compactMap { held in
                var reservation = held
                if outgoingIDs.contains(held.machine) { reservation.placement?.spread = [] }
                return freedIDs.contains(held.machine) ? nil : reservation
            }
        }
        var replica = replica
        replica.spec.ports.removeAll { port in freed.contains { $0.spec.ports.contains(where: port.overlaps) } }
        return (try await Placements(core: core).demand(of: replica, in: view), view)
    }

    /// Creates a planned replica whose volumes exist. Errors: ``ErrorCode/conflict`` if its service has changed.
    ///
    /// - Parameter node: Nil leaves it to the placement controller.
    package func create(_ replica: VirtualMachine, of service: ReplicatedService, on node: NodeID?) async throws {
        let metadata = replica.metadata
        // Unlike a creation, a start that fails leaves the VM to its restart policy.
        _ = try await machines.create(
            Tenant(metadata.tenant), name: metadata.name, labels: metadata.labels, spec: replica.spec, node: node,
            requestID: "replica-\(metadata.id)", kind: .startMachine, trace: nil
        ) { id, draft in
            let loaded = try await table.load(service.metadata.id)
            guard loaded.record.generation == service.metadata.generation else {
                throw CoveyError(.conflict, "service \(loaded.record.name) has changed")
            }
            draft.expect(loaded.specEntry)
            draft.put(KeySpace.replica(service.metadata.id, id), Array(metadata.tenant.utf8))
            if let node { try await Nodes(core: core).requireOpen(node, &draft) }
            var status = loaded.status
            status.volumes = Set(status.volumes + replica.spec.writableVolumes.map(\.volume)).sorted()
            if status != loaded.status { try await table.replace(loaded, status: status, &draft) }
        }
    }

    /// Stores a status, unless the spec has changed since it was derived.
    package func store(_ status: ServiceStatus, of id: ServiceID) async throws {
        try await core.settle("changing the status of service \(id)") { () async throws -> Void? in
            let loaded = try await table.load(id)
            var status = status
            status.volumes = loaded.status.volumes
            guard loaded.record.generation == status.observedGeneration, status != loaded.status else { return () }
            var draft = Draft()
            draft.expect(loaded.specEntry)
            try await table.replace(loaded, status: status, &draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Removes a deleted service, whose remaining replicas are all being deleted.
    package func removeService(_ id: ServiceID) async throws { try await table.remove(id) }
}

extension Repositories { package var serviceReplicas: ServiceReplicas { ServiceReplicas(core: core) } }
