package import CoveyModel
internal import Crypto

/// The tokens with which nodes join. Only the digest of a secret is stored.
package struct JoinTokens: Sendable {
    private struct Record: Codable {
        var token: JoinToken
        var digest: String
        /// The nodes that have used it. They may repeat their join while it lasts.
        var nodes: [NodeID]

        static let format = RecordFormat<Record>("join")
    }

    let core: RepositoryCore

    /// Stores a token, and removes those that have expired.
    package func create(id: String, secret: String, ttl: Duration, uses: Int) async throws -> JoinToken {
        let token = JoinToken(id: id, expiresAt: core.now().advanced(by: ttl), usesLeft: uses)
        var draft = Draft()
        for old in try await all().filter({ $0.expiresAt <= core.now() }).prefix(64) {
            draft.delete(KeySpace.joinToken(old.id))
        }
        draft.put(
            KeySpace.joinToken(id), try Record.format.encode(Record(token: token, digest: digest(secret), nodes: [])))
        _ = try await core.settle("creating a join token") { try await core.store.transact(draft.transaction) }
        return token
    }

    /// The tokens that can still be used.
    package func list() async throws -> [JoinToken] {
        try await all().filter { $0.usesLeft > 0 && $0.expiresAt > core.now() }
    }

    /// Revokes a token. Errors: ``ErrorCode/notFound``.
    package func remove(_ id: String) async throws {
        guard try await core.store.get(KeySpace.joinToken(id)) != nil else {
            // What was given may be a whole token, which must not reach a log.
            throw CoveyError(
                .notFound, "there is no join token with this id", remedy: "covey cluster token ls lists the ids")
        }
        _ = try await core.settle("revoking a join token") {
            try await core.store.transact(Transaction(success: [.delete(KeySpace.joinToken(id))]))
        }
    }

    /// Uses a token and stores the node, in one transaction. A known node only gets its address.
    ///
    /// - Parameter dryRun: Whether everything is checked and nothing is written.
    /// - Throws: ``ErrorCode/denied`` for the token; ``ErrorCode/conflict`` if the name or address is another node's.
    package func enroll(_ joining: Node, id: String, secret: String, dryRun: Bool = false) async throws {
        let (node, nodes) = (joining.metadata.id, Nodes(core: core))
        try Names.checkLabel(joining.metadata.name, kind: "node")
        try await core.settle("adding node \(joining.metadata.name)") { () async throws -> Void? in
            var draft = Draft()
            try await use(id, secret, for: node, &draft)
            for other in try await nodes.list().items where other.metadata.id != node {
                guard other.status.address != joining.status.address else {
                    throw CoveyError(
                        .conflict, "node \(other.metadata.name) already has this address",
                        remedy: "use another --advertise, or remove that node: covey node rm \(other.metadata.name)")
                }
            }
            let nameKey = KeySpace.nodeName(joining.metadata.name)
            let entries = try await core.store.get(all: [nameKey, KeySpace.node(node)]).entries
            guard entries[0] == nil || entries[0]?.text == "\(node)" else {
                throw CoveyError(
                    .conflict, "the cluster already has a node named \(joining.metadata.name)",
                    remedy: "set node.name on this host and restart its daemon, or remove the other with covey node rm")
            }
            if entries[0] == nil { draft.create(nameKey, Array("\(node)".utf8)) }
            var stored = try entries[1].map(nodes.decode) ?? joining
            if entries[1] == nil { stored.metadata.createdAt = core.now() }
            (stored.status.address, stored.spec.voter) = (joining.status.address, joining.spec.voter)
            stored.spec.overcommit = stored.spec.overcommit ?? .clusterDefault
            draft.compares.append(.modRevision(KeySpace.node(node), entries[1]?.modRevision ?? .zero))
            draft.put(KeySpace.node(node), try NodeRecord.format.encode(NodeRecord(stored)))
            if dryRun { return () }
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    private func use(_ id: String, _ secret: String, for node: NodeID, _ draft: inout Draft) async throws {
        func refusal(_ message: String) -> CoveyError {
            CoveyError(
                .denied, "the join token \(message)", remedy: "create another on any node: covey cluster token create")
        }
        guard let entry = try await core.store.get(KeySpace.joinToken(id)) else {
            throw refusal("is unknown, or has been revoked")
        }
        var record = try Record.format.decode(entry.value)
        guard record.digest == digest(secret) else { throw refusal("is unknown, or has been revoked") }
        guard record.token.expiresAt > core.now() else { throw refusal("expired at \(record.token.expiresAt)") }
        // A repeat is free only while the node is still there: a removed one needs a new token.
        if record.nodes.contains(node), try await core.store.get(KeySpace.node(node)) != nil {
            return draft.expect(entry)
        }
        guard record.token.usesLeft > 0 else { throw refusal("has already been used") }
        record.token.usesLeft -= 1
        record.nodes.append(node)
        draft.replace(entry, try Record.format.encode(record, over: entry.value))
    }

    private func all() async throws -> [JoinToken] {
        try await core.store.list(KeySpace.joinTokens).entries.map { try Record.format.decode($0.value).token }
    }

    private func digest(_ secret: String) -> String {
        SHA256.hash(data: Array(secret.utf8)).map { "\($0)" }.joined(separator: ".")
    }
}
