package import CoveyModel

/// Which node has which data: `docs/adr/0072-inventory.md`.
package struct Inventories: Sendable {
    /// Something that a node has to give up before it can be removed.
    package struct Content: Hashable, Sendable {
        package let kind: DataKind
        package let id: String
        package let name: String
        package let tenant: String
        /// Whether a user has deleted it.
        package var isDeleting = false
        /// Whether it is a VM that must not be deleted.
        package var isProtected = false
        /// Whether it is an image or kernel that can be fetched or built again.
        package var isRepeatable = false
        /// Whether it is an image that is part of Covey.
        package var isBuiltIn = false
        /// Whether it is the replica of a volume, and not of a VM.
        package var isOfVolume = false
        /// For a volume with an outdated replica, the instant that this shows.
        package var replicatedAt: Timestamp?
        /// The other nodes that have this image or kernel, or the replica of this volume.
        package var otherHolders: [NodeID] = []

        /// Such as `volume data`.
        package var text: String {
            kind == .replica ? "the replica of \(isOfVolume ? "volume" : "vm") \(name)" : "\(kind.rawValue) \(name)"
        }

        fileprivate init<Subject>(_ kind: DataKind, _ metadata: Metadata<Subject>) {
            (self.kind, id, name, tenant) = (kind, "\(metadata.id)", metadata.name, metadata.tenant)
        }
    }

    let core: RepositoryCore

    /// Stores which images and kernels a node has; idempotent.
    package func publish(artifacts ids: Set<String>, of node: NodeID) async throws {
        try await publish(Array(ids.sorted().joined(separator: "\n").utf8), at: KeySpace.artifacts(node), of: node)
    }

    /// Stores which entries of a node's trash have no other copy, or the 100 of them that stay longest; idempotent.
    package func publish(trash entries: [Leak], of node: NodeID) async throws {
        let kept = entries.filter { !$0.redundant }.map { Trashed(name: $0.resource ?? $0.id, expiresAt: $0.expiresAt) }
            .sorted { ($0.expiresAt?.milliseconds ?? .max, $1.name) > ($1.expiresAt?.milliseconds ?? .max, $0.name) }
        let value = kept.isEmpty ? [] : try RecordCoding.encode(Array(kept.prefix(100)))
        try await publish(value, at: KeySpace.trash(node), of: node)
    }

    /// What a node last reported of its trash, such as `volume data`, without what has expired since.
    package func trash(of node: NodeID) async throws -> [String] {
        guard let value = try await core.store.get(KeySpace.trash(node))?.value, !value.isEmpty else { return [] }
        let now = core.now()
        return try RecordCoding.decode([Trashed].self, value).filter { $0.expiresAt.map { now < $0 } ?? true }
            .map(\.name)
    }

    private struct Trashed: Codable {
        let name: String
        let expiresAt: Timestamp?
    }

    private func publish(_ value: [UInt8], at key: StoreKey, of node: NodeID) async throws {
        guard try await core.store.get(key)?.value ?? [] != value else { return }
        let write = Transaction(compares: [.exists(KeySpace.node(node))], success: [.put(key, value)])
        _ = try await core.settle("storing the inventory of node \(node)") { try await core.store.transact(write) }
    }

    /// All that depends on a node, in the order in which a drain moves it, and the VM records that cannot be read.
    package func contents(of node: NodeID) async throws -> (items: [Content], unreadable: [SetAside]) {
        let bound = try await Machines(core).list(node: node)
        var items = bound.items.map { machine in
            var item = Content(.vm, machine.metadata)
            (item.isDeleting, item.isProtected) = (machine.spec.deleting, machine.spec.protected)
            return item
        }
        func add<Subject>(_ kind: DataKind, _ metadata: Metadata<Subject>, isDeleting: Bool) {
            var item = Content(kind, metadata)
            item.isDeleting = isDeleting
            items.append(item)
        }
        let volumes = try await Volumes(core).list().items
        for volume in volumes where volume.status.node == node {
            var item = Content(.volume, volume.metadata)
            item.isDeleting = volume.spec.deleting
            item.isProtected = volume.spec.protected
            if let replica = volume.replica, volume.status.state == .ready, !item.isDeleting {
                item.otherHolders = [replica.node]
                item.replicatedAt = replica.outdated ? replica.takenAt : nil
            }
            items.append(item)
        }
        for snapshot in try await Snapshots(core).list().items where snapshot.status.node == node {
            add(.snapshot, snapshot.metadata, isDeleting: snapshot.spec.deleting)
        }
        items += try await artifacts(of: node)
        for machine in try await Machines(core).list().items where machine.status.replica?.node == node {
            add(.replica, machine.metadata, isDeleting: machine.spec.deleting)
        }
        for volume in volumes where volume.replica?.node == node {
            var item = Content(.replica, volume.metadata)
            item.isDeleting = volume.spec.deleting
            item.isOfVolume = true
            items.append(item)
        }
        return (items, bound.setAside)
    }

    /// The images and kernels that a node owns, or of which it has a copy that the owner cannot replace.
    private func artifacts(of node: NodeID) async throws -> [Content] {
        var published: [NodeID: Set<String>] = [:]
        for member in try await Nodes(core: core).list().items.map(\.metadata.id) {
            let text = try await core.store.get(KeySpace.artifacts(member))?.text ?? ""
            published[member] = Set(text.split(separator: "\n").map(String.init))
        }
        func place(_ item: Content, _ state: ArtifactState, owner: NodeID?) -> Content? {
            let isOrphan = owner.flatMap { published[$0] } == nil
            guard state != .failed, owner == node || isOrphan && published[node]?.contains(item.id) == true else {
                return nil
            }
            var item = item
            item.isDeleting = state == .deleting
            item.otherHolders = published.filter { $0.key != node && $0.value.contains(item.id) }.keys.sorted()
            return item
        }
        let images = try await Images(core).list().items.compactMap { image in
            var item = Content(.image, image.metadata)
            (item.isRepeatable, item.isBuiltIn) = (image.spec.isRepeatable, image.spec.source == .builtIn)
            return place(item, image.status.state, owner: image.status.node)
        }
        let kernels = try await Kernels(core).list().items.compactMap { kernel in
            var item = Content(.kernel, kernel.metadata)
            item.isRepeatable = kernel.spec.isRepeatable
            return place(item, kernel.status.state, owner: kernel.status.node)
        }
        return images + kernels
    }

    /// Gives an image or kernel another owner. Nil leaves it to any node that has a copy.
    ///
    /// - Parameter loss: Why it is unusable, if no copy is left.
    package func assign(_ kind: DataKind, _ id: String, to node: NodeID?, loss: CoveyError? = nil) async throws {
        try await update(kind, id) { owner, state, error in
            owner = node
            if let loss, state == .ready { (state, error) = (.failed, loss) }
        }
    }

    /// Records that a node has a new copy of a lost image or kernel, which is then ready again.
    package func noteReplacement(of kind: DataKind, _ id: String, on node: NodeID) async throws {
        try await update(kind, id) { owner, state, error in
            if state == .failed || state == .ready && owner == nil { (owner, state, error) = (node, .ready, nil) }
        }
    }

    private func update(
        _ kind: DataKind, _ id: String,
        _ change: @escaping @Sendable (inout NodeID?, inout ArtifactState, inout CoveyError?) -> Void
    ) async throws {
        if kind == .image, let id = ImageID(id) {
            _ = try await ifFound {
                try await Images(core).updateStatus(id) { change(&$0.node, &$0.state, &$0.lastError) }
            }
        } else if kind == .kernel, let id = KernelID(id) {
            _ = try await ifFound {
                try await Kernels(core).updateStatus(id) { change(&$0.node, &$0.state, &$0.lastError) }
            }
        }
    }

    // MARK: Records for recovered data

    /// A new id.
    package func nextID<Subject>(_ subject: Subject.Type) -> Identifier<Subject> { core.ids.next(subject) }

    /// Stores the record of a volume whose data exists; idempotent. Errors: ``ErrorCode/conflict`` if its name is taken.
    package func add(_ volume: Volume) async throws {
        try Names.check(volume.metadata.name, kind: "volume")
        try await insert(volume)
    }

    /// The same for an image.
    package func add(_ image: Image) async throws {
        try Names.checkImage(image.metadata.name)
        try await insert(image)
    }

    /// The same for a kernel, which does not become the default.
    package func add(_ kernel: Kernel) async throws {
        try Names.checkKernel(kernel.metadata.name)
        var kernel = kernel
        kernel.spec.isDefault = false
        try await insert(kernel)
    }

    @_semantics("optimize.sil.specialize.generic.never")
    private func insert<Resource: StoredResource>(_ resource: Resource) async throws {
        let (table, metadata) = (ResourceTable<Resource>(core: core), resource.metadata)
        let name = KeySpace.name(Resource.kind, metadata.tenant, metadata.name)
        try await core.settle("adding \(table.noun) \(metadata.name)") { () async throws -> Void? in
            if try await table.owner(metadata.id) != nil { return () }
            if try await core.store.get(name) != nil { throw table.nameTaken(metadata.name) }
            var draft = Draft()
            draft.create(name, Array(metadata.id.description.utf8))
            try table.add(resource, node: nil, uidSlot: nil, to: &draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }
}
