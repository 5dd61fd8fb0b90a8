package import CoveyModel

/// The nodes' public keys and certificates, those that are revoked, and the rotation of the CA.
package struct NodeTrust: Sendable {
    private struct Credentials: Hashable, Codable {
        var publicKey: String
        var certificates: [IssuedCertificate]

        static let format = RecordFormat<Credentials>("credentials")
    }

    /// The most unexpired certificates of one node.
    private static let limit = 256
    private static let revokedFormat = RecordFormat<[IssuedCertificate]>("revoked")
    private static let rotationFormat = RecordFormat<CARotation>("rotation")

    let core: RepositoryCore

    /// Stores a node's key and certificates, so that its removal revokes them. Errors: ``ErrorCode/notFound``.
    package func record(_ certificates: [IssuedCertificate], publicKey: String, of node: NodeID) async throws {
        try await core.settle("recording the certificates of node \(node)") { () async throws -> Void? in
            let key = KeySpace.credentials(node)
            let entries = try await core.store.get(all: [KeySpace.node(node), key]).entries
            guard entries[0] != nil else { throw CoveyError.notFound("node", "\(node)") }
            let known = try entries[1].map { try Credentials.format.decode($0.value) }
            let all = Credentials(publicKey: publicKey, certificates: merge(known?.certificates ?? [], certificates))
            if all == known { return () }
            guard all.certificates.count <= Self.limit else {
                throw CoveyError(
                    .exhausted, "node \(node) has \(Self.limit) certificates", remedy: "remove it, and join it again")
            }
            var draft = Draft()
            draft.compares = [.exists(KeySpace.node(node)), .modRevision(key, entries[1]?.modRevision ?? .zero)]
            draft.put(key, try Credentials.format.encode(all))
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// A node's public key in PEM form; nil if it has none.
    package func publicKey(of node: NodeID) async throws -> String? {
        try await core.store.get(KeySpace.credentials(node)).map { try Credentials.format.decode($0.value).publicKey }
    }

    /// The certificates of removed nodes.
    package func revoked() async throws -> [IssuedCertificate] {
        try await core.store.get(KeySpace.revoked).map { try Self.revokedFormat.decode($0.value) } ?? []
    }

    /// Adds the revocation of all certificates of a node.
    func revoke(_ node: NodeID, _ draft: inout Draft) async throws {
        let keys = [KeySpace.credentials(node), KeySpace.revoked]
        let entries = try await core.store.get(all: keys).entries
        draft.compares += zip(keys, entries).map { .modRevision($0, $1?.modRevision ?? .zero) }
        guard let own = try entries[0].map({ try Credentials.format.decode($0.value) }) else { return }
        let before = try entries[1].map { try Self.revokedFormat.decode($0.value) } ?? []
        draft.put(KeySpace.revoked, try Self.revokedFormat.encode(merge(before, own.certificates)))
    }

    /// The rotation in progress.
    package func rotation() async throws -> CARotation? {
        try await core.store.get(KeySpace.rotation).map { try Self.rotationFormat.decode($0.value) }
    }

    /// Begins a rotation, or restarts one whose CA has signed nothing yet. Otherwise the one in progress continues.
    package func rotate(from old: String, to new: String) async throws {
        try await changeRotation { current in
            guard let current else { return CARotation(old: old, new: new) }
            return current.step == .trust && current.new != new ? CARotation(old: current.old, new: new) : current
        }
    }

    /// Stores that a node has finished a step, and advances the rotation if it was the last one.
    package func acknowledge(_ done: CARotation, by node: NodeID) async throws {
        try await changeRotation { current in
            guard let current, current.step == done.step, current.new == done.new else { return current }
            let nodes = try await core.store.list(KeySpace.nodes).entries.compactMap { NodeID(KeySpace.last($0.key)) }
            return current.acknowledging(node, of: nodes)
        }
    }

    private func changeRotation(_ change: (CARotation?) async throws -> CARotation?) async throws {
        try await core.settle("rotating the CA") { () async throws -> Void? in
            let entry = try await core.store.get(KeySpace.rotation)
            let current = try entry.map { try Self.rotationFormat.decode($0.value) }
            let next = try await change(current)
            if next == current { return () }
            var draft = Draft()
            draft.compares = [.modRevision(KeySpace.rotation, entry?.modRevision ?? .zero)]
            draft.operations = [
                try next.map { .put(KeySpace.rotation, try Self.rotationFormat.encode($0)) }
                    ?? .delete(KeySpace.rotation)
            ]
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Both lists, without duplicates and without what has expired.
    private func merge(_ first: [IssuedCertificate], _ second: [IssuedCertificate]) -> [IssuedCertificate] {
        (first + second.filter { !first.contains($0) }).filter { $0.expiresAt > core.now() }
    }
}
