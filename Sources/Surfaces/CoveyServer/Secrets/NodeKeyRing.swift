internal import CoveyAPI
internal import CoveyModel
package import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials
internal import SwiftProtobuf

/// The keys of secrets as files of one node. It exchanges them with the other nodes over mutual TLS.
package struct NodeKeyRing: SecretKeyRing {
    private static let peerLimit = Duration.seconds(5)

    private let directory: String
    private let peers: PeerPool?
    private let pool = BlockingPool("covey-keys")

    package init(directory: String, peers: PeerPool?) {
        self.directory = directory
        self.peers = peers
    }

    package func key(_ id: String) async throws -> SecretKey {
        if let key = try await stored(id) { return key }
        let answers = try await askPeers { try await $0.getSecretKey(.with { $0.id = id }).key }
        guard let key = answers.values.compactMap({ SecretKey(bytes: Array($0)) }).first(where: { $0.id == id }) else {
            throw CoveyError(
                .corrupt, "the key \(id), which secrets are encrypted with, is missing",
                remedy:
                    "copy it from your backup to \(directory). If it is lost, run covey secret rotate-key, and set each secret again"
            )
        }
        try await store(key)
        return key
    }

    package func add(_ key: SecretKey) async throws {
        try await store(key)
        guard let peers else { return }
        let answers = try await askPeers { try await $0.putSecretKey(.with { $0.key = Data(key.bytes) }) }
        let voters = try await peers.nodes.list().items.filter(\.status.voter).map(\.metadata.id)
        guard voters.isEmpty || voters.count(where: { $0 == peers.local || answers[$0] != nil }) > voters.count / 2
        else {
            throw CoveyError(
                .unavailable, "too few voters have stored the new key of secrets",
                remedy: "check covey cluster status, and try again")
        }
    }

    /// Nil if its file is missing or damaged.
    func stored(_ id: String) async throws -> SecretKey? {
        guard id.utf8.count == 16, id.allSatisfy(\.isHexDigit) else { return nil }
        let path = "\(directory)/\(id)"
        let key = try await pool.run { fileExists(path) ? SecretKey(bytes: try readFile(path)) : nil }
        return key?.id == id ? key : nil
    }

    func store(_ key: SecretKey) async throws {
        try await pool.run {
            try makeFolder(directory)
            try writeFileAtomically("\(directory)/\(key.id)", key.bytes)
            try syncFolder(parentFolder(directory))
        }
    }

    /// The answers of the nodes that have one.
    private func askPeers<Answer: Sendable>(
        _ request: @escaping @Sendable (Covey_Peer_Peers.Client<PeerPool.Transport>) async throws -> Answer
    ) async throws -> [NodeID: Answer] {
        guard let peers else { return [:] }
        let others = try await peers.nodes.present().subtracting([peers.local])
        return await withTaskGroup(of: (NodeID, Answer?).self) { group in
            for node in others {
                group.addTask {
                    // The caller decides whether enough nodes have answered.
                    let answer = try? await withDeadline(Self.peerLimit, "exchanging a key") {
                        try await peers.call(node) { try await request(Covey_Peer_Peers.Client(wrapping: $0)) }
                    }
                    return (node, answer)
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }
}

extension NodeKeyRing? {
    var required: NodeKeyRing {
        get throws {
            guard let self else { throw CoveyError(.unsupported, "this server keeps no secrets") }
            return self
        }
    }
}
