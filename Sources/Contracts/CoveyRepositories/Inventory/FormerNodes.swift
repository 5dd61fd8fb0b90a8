internal import CoveyModel

/// The nodes that restored records name, but that have left the cluster since the backup.
struct FormerNodes {
    let ids: Set<NodeID>
    private let members: [NodeID]
    private let core: RepositoryCore
    private let mark: StoreEntry

    init(_ core: RepositoryCore, during mark: StoreEntry) async throws {
        self.core = core
        self.mark = mark
        members = try await core.store.list(KeySpace.nodes).entries.compactMap { NodeID(KeySpace.last($0.key)) }
        var named = try await core.store.list(KeySpace.ofNodes).entries.map { KeySpace.owningNode($0.key) }
        named += try await Machines(core).list().items.flatMap { [$0.status.node, $0.status.replica?.node] }
        named += try await Volumes(core).list().items.map(\.status.node)
        named += try await Snapshots(core).list().items.map(\.status.node)
        named += try await Images(core).list().items.map(\.status.node)
        named += try await Kernels(core).list().items.map(\.status.node)
        named += try await Pools(core).list().items.map(\.status.node)
        ids = Set(named.compactMap(\.self)).subtracting(members)
    }

    /// Gives a member the records whose data no node has, so that users can inspect and remove them.
    func handOver(with correction: RestoreCorrection, to preferred: NodeID?) async throws {
        guard !ids.isEmpty, let heir = preferred ?? members.first else { return }
        for machine in try await Machines(core).list().items where has(machine.status.node) {
            try await correction.move(machine.metadata.id, from: ids, to: heir)
        }
        try await handOver(Volumes(core).list().items, \.node, with: correction, to: heir)
        try await handOver(Snapshots(core).list().items, \.node, with: correction, to: heir)
        try await handOver(Images(core).list().items, \.node, with: correction, to: heir)
        try await handOver(Kernels(core).list().items, \.node, with: correction, to: heir)
        // A node cannot leave with a pool, so each of these had been deleted or lost.
        for pool in try await Pools(core).list().items where has(pool.status.node) {
            try await Pools(core).table.remove(pool.metadata.id)
        }
        for id in ids.sorted() {
            for operation in try await Operations(core).indexed(KeySpace.operations(id)).operations {
                try await hand(operation.record.id, to: heir)
            }
            for entry in try await core.store.list(KeySpace.ofNode(id)).entries {
                try await Restores(core: core).write(.delete(entry.key), during: mark)
            }
        }
    }

    private func has(_ node: NodeID?) -> Bool { node.map(ids.contains) == true }

    @_semantics("optimize.sil.specialize.generic.never")
    private func handOver<Resource: StoredResource>(
        _ resources: [Resource], _ owner: WritableKeyPath<Resource.Status, NodeID?>,
        with correction: RestoreCorrection, to heir: NodeID
    ) async throws {
        for resource in resources where has(resource.status[keyPath: owner]) {
            try await correction.change(resource.metadata.id) { loaded, _ in
                var status = loaded.status
                if has(status[keyPath: owner]) { status[keyPath: owner] = heir }
                return status
            }
        }
    }

    private func hand(_ id: OperationID, to heir: NodeID) async throws {
        try await core.settle("moving operation \(id)") { () async throws -> Void? in
            let operation = try await ResourceTable<Operation>(core: core).load(id)
            guard has(operation.record.spec.node), !operation.status.state.isFinal else { return () }
            var draft = Draft()
            try Operations(core).move(operation, to: heir, &draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }
}
