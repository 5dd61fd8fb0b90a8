package import CoveyModel

/// Nodes: what the hosts are and can do.
package struct Nodes: Sendable {
    let core: RepositoryCore

    /// Stores a node's name and status, and adopts its epoch. A known node keeps its labels, spec and creation time.
    ///
    /// - Parameter isMember: Whether it has joined a cluster. Errors: ``ErrorCode/notFound`` if it has been removed.
    @discardableResult
    package func register(_ node: Node, isMember: Bool = false) async throws -> Node {
        try await adoptEpoch(of: node.metadata.id)
        return try await write(node.metadata.id) { old in
            if isMember, old == nil { throw CoveyError.notFound("node", node.metadata.name) }
            guard var known = old else { return node }
            (known.metadata.name, known.status) = (node.metadata.name, node.status)
            return known
        }
    }

    /// Changes a node's labels and spec. `change` must be idempotent: it may be called several times.
    @discardableResult
    package func update(_ id: NodeID, change: @Sendable (inout Node) throws -> Void) async throws -> Node {
        try await write(id) { node in
            guard var node else { throw CoveyError.notFound("node", id.description) }
            try change(&node)
            if node.spec.overcommit == Overcommit() { node.spec.overcommit = nil }
            return node
        }
    }

    /// A node by name or id. Errors: ``ErrorCode/notFound``, ``ErrorCode/corrupt``.
    package func get(named reference: String) async throws -> Node {
        let text = try await core.store.get(KeySpace.nodeName(reference))?.text ?? reference
        guard let id = NodeID(text), let entry = try await core.store.get(KeySpace.node(id)) else {
            throw CoveyError.notFound("node", reference, remedy: "covey node ls lists them")
        }
        return try decode(entry)
    }

    /// Whether the nodes are a cluster, in which VMs are scheduled across them.
    package func isCluster() async throws -> Bool { try await core.store.get(KeySpace.cluster) != nil }

    /// Errors: ``ErrorCode/unsupported`` in a cluster with a node that lacks the feature.
    package func require(_ feature: ClusterFeature) async throws {
        if try await isCluster() { try feature.require(on: try await list().items) }
    }

    /// Whether every node has a feature.
    package func allHave(_ feature: ClusterFeature) async throws -> Bool {
        try await list().items.allSatisfy { $0.status.features.contains(feature.rawValue) }
    }

    /// Makes the nodes a cluster, and raises the store's format so that older daemons refuse it; idempotent.
    package func formCluster(id: String) async throws {
        try await core.settle("forming the cluster") { () async throws -> Void? in
            let marks = try await core.store.get(all: [KeySpace.cluster, KeySpace.format]).entries
            guard marks[0] == nil else { return () }
            var draft = Draft()
            draft.create(KeySpace.cluster, Array(id.utf8))
            if let entry = marks[1], try StoreFormat.format.decode(entry.value).oldest < StoreFormat.cluster {
                let format = StoreFormat(oldest: StoreFormat.cluster, program: CoveyVersion.current)
                draft.replace(entry, try StoreFormat.format.encode(format))
            }
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Removes the voters, join tokens and CA state of the cluster that restored records come from; idempotent.
    package func dissolveCluster() async throws {
        guard try await isCluster() else { return }
        let ids = try await list().items.map(\.metadata.id)
        for id in ids {
            try await update(id) { $0.spec.voter = false }
            try await updateStatus(id) { status in
                status.voter = false
                status.etcd = nil
            }
        }
        let tokens = try await core.store.list(KeySpace.joinTokens).entries.map(\.key)
        // A stored public key is enough to renew a certificate, so the nodes that do not join again must lose theirs.
        let credentials = ids.map(KeySpace.credentials)
        for key in tokens + credentials + [KeySpace.rotation, KeySpace.revoked, KeySpace.cluster] {
            let removal = Transaction(success: [.delete(key)])
            _ = try await core.settle("removing \(key)") { try await core.store.transact(removal) }
        }
    }

    /// Changes a node's facts. `change` has to be idempotent and may be called several times.
    @discardableResult
    package func updateStatus(
        _ id: NodeID, change: @Sendable (inout NodeStatus) throws -> Void
    ) async throws -> Node {
        try await write(id) { node in
            guard var node else { throw CoveyError.notFound("node", id.description) }
            try change(&node.status)
            return node
        }
    }

    /// A node by id. Errors: ``ErrorCode/notFound``, ``ErrorCode/corrupt``.
    package func get(_ id: NodeID) async throws -> Node {
        guard let entry = try await core.store.get(KeySpace.node(id)) else {
            throw CoveyError.notFound("node", id.description)
        }
        return try decode(entry)
    }

    /// Waits until a node's record, its presence, its fencing or the cluster's trust changes after a revision, or until a time.
    package func waitForChange(after revision: Revision, until time: Duration, clock: StoreClock) async throws {
        try await core.store.changed(
            [KeySpace.nodes, KeySpace.presences, KeySpace.trust, KeySpace.fencedNodes], after: revision, until: time,
            clock: clock)
    }

    /// All nodes.
    package func list() async throws -> Listing<Node> {
        let (entries, revision) = try await core.store.list(KeySpace.nodes)
        var listing = Listing<Node>(items: [], setAside: [], revision: revision)
        for entry in entries {
            do { listing.items.append(try decode(entry)) } catch let error as CoveyError {
                listing.setAside.append(SetAside(key: entry.key, reason: error.description))
            }
        }
        return listing
    }

    func decode(_ entry: StoreEntry) throws -> Node {
        do {
            let record = try NodeRecord.format.decode(entry.value)
            let metadata = Metadata<Node>(
                id: record.id, name: record.name, tenant: record.tenant, labels: record.labels,
                createdAt: record.createdAt, revision: entry.modRevision.number)
            var node = Node(metadata: metadata, status: record.status)
            node.spec = record.spec ?? NodeSpec()
            return node
        } catch let error as CoveyError { throw error.with(context: entry.key.text) }
    }

    private func write(_ id: NodeID, _ change: (Node?) throws -> Node) async throws -> Node {
        try await core.settle("writing node \(id)") {
            let entry = try await core.store.get(KeySpace.node(id))
            let old = try entry.map(decode)
            var node = try change(old)
            if let old {
                node.metadata.revision = old.metadata.revision
                if node == old { return old }
            }
            let record = NodeRecord(node)
            var draft = Draft()
            if let entry {
                draft.replace(entry, try NodeRecord.format.encode(record, over: entry.value))
            } else {
                draft.create(KeySpace.node(id), try NodeRecord.format.encode(record))
            }
            try await Events(core: core).add(
                node.status.conditions.happenings(since: old?.status.conditions ?? []),
                about: ResourceReference("node", record.name), id.description, tenant: record.tenant, &draft)
            let result = try await core.store.transact(draft.transaction)
            guard result.succeeded else { return nil }
            node.metadata.revision = result.revision.number
            return node
        }
    }
}

extension NodeRecord {
    init(_ node: Node) {
        let metadata = node.metadata
        self.init(
            id: metadata.id, name: metadata.name, tenant: metadata.tenant, labels: metadata.labels,
            createdAt: metadata.createdAt, spec: node.spec == NodeSpec() ? nil : node.spec, status: node.status)
    }
}
