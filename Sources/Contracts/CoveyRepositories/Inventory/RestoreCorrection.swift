internal import CoveyModel

/// Changes restored records to match the nodes' inventories: the newest data wins. Several nodes may apply it at once.
struct RestoreCorrection {
    /// A node's copy of something.
    struct Copy {
        let node: NodeID
        let item: DataItem
    }

    let core: RepositoryCore
    /// The nodes whose data is known. Nothing is missing from any other.
    let reported: Set<NodeID>
    private let mark: StoreEntry?
    private var index: [DataKind: [String: [Copy]]] = [:]

    /// - Parameter mark: The mark of a cluster's restore. Nothing is written once it is gone.
    init(_ core: RepositoryCore, inventories: [NodeID: [DataItem]], during mark: StoreEntry?) {
        (self.core, self.mark, reported) = (core, mark, Set(inventories.keys))
        for (node, items) in inventories.sorted(by: { $0.key < $1.key }) {
            for item in items {
                index[item.kind, default: [:]][item.id, default: []].append(Copy(node: node, item: item))
            }
        }
    }

    func copies<Subject>(_ kind: DataKind, _ id: Identifier<Subject>) -> [Copy] { index[kind]?["\(id)"] ?? [] }

    func apply() async throws {
        try await correctMachines()
        let machines = try await Machines(core).list().items
        let arriving = Set(machines.filter(isArriving).flatMap { $0.status.move?.volumes ?? [] })
        for volume in try await Volumes(core).list().items where !arriving.contains(volume.metadata.id) {
            let user = machines.first { $0.metadata.id == volume.spec.attachments.first?.machine }
            try await correct(volume.metadata.id, usedOn: user?.status.node)
        }
        for machine in machines where !machine.spec.volumes.isEmpty && !isArriving(machine) {
            try await detachDistantVolumes(from: machine.metadata.id)
            try await followVolumes(of: machine.metadata.id)
        }
        for snapshot in try await Snapshots(core).list().items { try await correct(snapshot) }
        for image in try await Images(core).list().items {
            try await change(image.metadata.id) { loaded, _ in
                var status = loaded.status
                locate(.image, loaded.record.id, loaded.record.name, &status.node, &status.state, &status.lastError)
                if status.state == .failed, image.spec.source == .builtIn, image.spec.tagOf == nil {
                    (status.state, status.lastError) = (.pending, nil)
                }
                return status
            }
        }
        for kernel in try await Kernels(core).list().items {
            try await change(kernel.metadata.id) { loaded, _ in
                var status = loaded.status
                locate(.kernel, loaded.record.id, loaded.record.name, &status.node, &status.state, &status.lastError)
                return status
            }
        }
    }

    /// Writes the status that `body` returns, with what it adds to the transaction.
    @_semantics("optimize.sil.specialize.generic.never")
    func change<Resource: StoredResource>(
        _ id: Identifier<Resource>, _ body: (inout Loaded<Resource>, inout Draft) async throws -> Resource.Status
    ) async throws {
        let table = ResourceTable<Resource>(core: core)
        try await core.settle("correcting \(table.noun) \(id)") { () async throws -> Void? in
            var draft = Draft()
            if let mark {
                guard try await core.store.get(mark.key)?.modRevision == mark.modRevision else { return () }
                draft.expect(mark)
            }
            guard var loaded = try await ifFound({ try await table.load(id) }) else { return () }
            let status = try await body(&loaded, &draft)
            if status == loaded.status && draft.operations.isEmpty { return () }
            draft.expect(loaded.specEntry)
            try await table.replace(loaded, status: status, &draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Any copy of immutable data will do.
    private func locate<Subject>(
        _ kind: DataKind, _ id: Identifier<Subject>, _ name: String, _ node: inout NodeID?,
        _ state: inout ArtifactState, _ error: inout CoveyError?
    ) {
        let holders = copies(kind, id).map(\.node)
        guard let owner = node, !holders.contains(owner), mark != nil || reported.contains(owner) else { return }
        if let holder = holders.first {
            node = holder
        } else if state == .ready, reported.contains(owner) {
            (state, error) = (.failed, .dataMissing(kind, name))
        }
    }

    /// A snapshot that was completed after the backup must be neither taken again nor abandoned.
    private func correct(_ snapshot: Snapshot) async throws {
        let id = snapshot.metadata.id
        let completed = copies(.snapshot, id).compactMap(\.item.snapshot).first
        try await change(id) { loaded, _ in
            var status = loaded.status
            if status.state.isAwaited, let completed { status = completed }
            locate(.snapshot, id, loaded.record.name, &status.node, &status.state, &status.lastError)
            return status
        }
        guard completed != nil else { return }
        try await change(snapshot.spec.machine.machine) { loaded, _ in
            var status = loaded.status
            guard loaded.resource.pendingFork?.template == id.template else { return status }
            (status.forked, status.forking, status.lastSnapshot) = (ForkOutcome(template: id.template), nil, id)
            if status.suspended?.template == id.template { status.suspended = nil }
            return status
        }
    }

    private func correct(_ id: VolumeID, usedOn user: NodeID?) async throws {
        try await change(id) { loaded, _ in
            var status = loaded.status
            let (copies, recorded) = (copies(.volume, id), status.generation ?? 0)
            guard let owner = status.node, mark != nil || reported.contains(owner) else { return status }
            // A version without inventories moves a volume with its VM, and leaves the generation as it is.
            func rank(_ copy: Copy) -> (Int64, Int, Int) {
                let isOwner = copy.node == owner
                return (max(copy.item.generation, isOwner ? recorded : 0), copy.node == user ? 1 : 0, isOwner ? 1 : 0)
            }
            let newest = copies.map(\.item.newest).reduce(recorded, max)
            if let best = copies.max(by: { rank($0) < rank($1) }), rank(best).0 >= newest,
                reported.contains(owner) || rank(best).0 > recorded || best.node == user
            {
                status.node = best.node
                if rank(best).0 > recorded { status.generation = rank(best).0 }
                if status.state == .ready { status.size = best.item.size ?? status.size }
            } else if status.state == .ready, reported.contains(owner) {
                (status.state, status.lastError) = (.failed, .dataMissing(.volume, loaded.record.name))
            }
            return status
        }
        do {
            try await change(id) { loaded, draft in
                guard let size = loaded.status.size, size > loaded.record.spec.size else { return loaded.status }
                (loaded.record.spec.size, loaded.record.generation) = (size, loaded.record.generation + 1)
                draft.put(
                    loaded.specEntry.key, try Volume.specFormat.encode(loaded.record, over: loaded.specEntry.value))
                return loaded.status
            }
        } catch let error as CoveyError where error.code == .exhausted {
            // The restored quota does not cover the growth. The status has the true size.
        }
    }
}
