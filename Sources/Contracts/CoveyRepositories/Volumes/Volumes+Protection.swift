package import CoveyModel

/// The replicas and backup schedules of volumes.
extension Volumes {
    /// Adds what a change of a VM does to its volumes' protection. Returns the VM with what it gets from them.
    ///
    /// - Parameters:
    ///   - before: Nil for a new VM.
    ///   - after: Nil for one that is removed.
    @discardableResult
    func passProtection(from before: VirtualMachine?, to after: VirtualMachine?, _ draft: inout Draft) async throws
        -> VirtualMachine?
    {
        guard Succession.applies(from: before, to: after) else { return after }
        var loaded: [Loaded<Volume>] = []
        for id in Set((before?.spec.volumeIDs ?? []) + (after?.spec.volumeIDs ?? [])).sorted() {
            if let volume = try await ifFound({ try await volumes.load(id) }) { loaded.append(volume) }
        }
        var keepsReplicas = loaded.contains { $0.status.replication != nil }
        if !keepsReplicas, before?.spec.replicationInterval != nil {
            keepsReplicas = try await Nodes(core: core).allHave(.volumeProtection)
        }
        let succession = Succession(
            from: before, to: after, volumes: loaded.map(\.resource), keepsReplicas: keepsReplicas, at: core.now())
        for (old, new) in zip(loaded, succession.volumes) {
            guard new.status != old.status else {
                draft.expect(old.statusEntry)
                continue
            }
            try await volumes.replace(old, status: new.status, &draft)
        }
        return succession.after
    }

    /// The same for a stored VM whose spec has been changed, and is still to be written.
    func passProtection(from before: VirtualMachine, _ loaded: inout Loaded<VirtualMachine>, _ draft: inout Draft)
        async throws
    {
        guard Succession.applies(from: before, to: loaded.resource),
            let after = try await passProtection(from: before, to: loaded.resource, &draft)
        else { return }
        loaded.record.spec = after.spec
        // What the volumes get comes from this status.
        draft.expect(loaded.statusEntry)
        guard after.status != loaded.status else { return }
        try await machines.replace(loaded, status: after.status, &draft)
        loaded.status = after.status
    }

    /// The silent node that has all volumes of a VM without a node, if the VM can fail over from there.
    package func lostNode(of machine: VirtualMachine, in view: ClusterView) async throws -> NodeID? {
        guard machine.status.node == nil, machine.spec.replicationInterval != nil else { return nil }
        var found: [Volume] = []
        for id in machine.spec.volumeIDs { found.append(try await get(id)) }
        let heir = Succession(from: nil, to: machine, volumes: found, keepsReplicas: true, at: core.now()).after
        guard heir?.replica != nil, let node = found.first?.status.node, found.allSatisfy({ $0.status.node == node }),
            view.members.contains(where: { $0.node.metadata.id == node && !$0.isPresent })
        else { return nil }
        return node
    }

    /// Stores a replica of a volume as it was read. Returns false if it has been attached, moved or changed since.
    package func record(_ replica: VolumeReplica, of seen: Volume) async throws -> Bool {
        try await core.settle("storing the replica of volume \(seen.metadata.name)") { () async throws -> Bool? in
            let loaded = try await volumes.load(seen.metadata.id)
            guard loaded.record.generation == seen.metadata.generation, loaded.status.node == seen.status.node,
                loaded.status.replication != nil
            else { return false }
            var status = loaded.status
            status.replication?.replica = replica
            var draft = Draft()
            draft.expect(loaded.specEntry)
            try await Nodes(core: core).requireOpen(replica.node, &draft)
            try await volumes.replace(loaded, status: status, &draft)
            return try await core.store.transact(draft.transaction).succeeded ? true : nil
        }
    }

    /// Ends a volume's own replication if a VM that has it has made a replica. Returns whether it has none now.
    package func yieldReplication(of id: VolumeID) async throws -> Bool {
        try await core.settle("ending the replication of volume \(id)") { () async throws -> Bool? in
            let loaded = try await volumes.load(id)
            guard loaded.status.replication != nil else { return true }
            for attachment in loaded.record.spec.attachments {
                let user = try await machines.load(attachment.machine)
                guard let own = user.resource.replica, !own.inherited, own.volumes.contains(id) else { continue }
                var status = loaded.status
                status.replication = nil
                var draft = Draft()
                draft.expect(loaded.specEntry)
                draft.expect(user.specEntry)
                try await volumes.replace(loaded, status: status, &draft)
                return try await core.store.transact(draft.transaction).succeeded ? true : nil
            }
            return false
        }
    }

    /// Gives a volume of a lost node to the node that has its replica, with the operation that installs it there.
    func failOver(_ id: VolumeID) async throws {
        let volume = try await get(id)
        guard let replica = volume.replica else { return }
        let requestID = "failover-\(id)-\(volume.status.generation ?? 0)"
        _ = try await volumes.request(.createVolume, on: id, node: { _ in replica.node }, requestID: requestID) {
            status in
            status.state = .building
            status.move(to: replica.node, at: core.now())
            status.replication?.replica = replica
        }
    }
}
