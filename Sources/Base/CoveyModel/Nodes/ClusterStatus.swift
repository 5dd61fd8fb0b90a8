/// A host's view of its cluster.
package struct ClusterStatus: Hashable, Codable, Sendable {
    /// Whether the host is in a cluster.
    package enum State: String, Codable, Sendable, CaseIterable {
        case standalone
        /// The daemon is about to restart.
        case changing
        case member
    }

    /// Whether the host is in a cluster.
    package var state: State
    /// The cluster's id.
    package var id: String?
    /// The external etcd; nil if the voters run it.
    package var store: String?
    /// Its nodes.
    package var nodes: [Node] = []
    /// What an operator should know.
    package var warnings: [String] = []
    /// Why the last `cluster init` was rolled back.
    package var lastError: CoveyError?
    /// Whether the CA is being replaced.
    @FalseWhenAbsent package var rotatingCA = false

    /// A status without nodes.
    package init(state: State) { self.state = state }
}

/// A join token, without its secret.
package struct JoinToken: Hashable, Codable, Sendable {
    /// The public part, by which it is revoked.
    package var id: String
    /// When it stops working.
    package var expiresAt: Timestamp
    /// How many more nodes can join with it.
    package var usesLeft: Int

    /// Creates a token.
    package init(id: String, expiresAt: Timestamp, usesLeft: Int) {
        self.id = id
        self.expiresAt = expiresAt
        self.usesLeft = usesLeft
    }
}

/// The rule that keeps a cluster at 1, 3 or 5 voters.
package enum Voters {
    /// How many voters a cluster of this size has. An even number would tolerate no more failures than one fewer.
    package static func count(for nodes: Int) -> Int { nodes >= 5 ? 5 : nodes >= 3 ? 3 : 1 }

    /// Whether a voter is about to become a worker.
    package static func isShrinking(_ nodes: [Node]) -> Bool {
        nodes.count(where: \.status.voter) > count(for: nodes.count)
    }

    /// Why a worker's etcd cannot join the voters', and what to do; nil if it can, or if a version is unknown.
    ///
    /// The cluster runs at the release series of its oldest member, and admits that series and the next one.
    package static func obstacle(for node: Node, among nodes: [Node]) -> String? {
        let members = nodes.filter { $0.status.etcd != nil }.compactMap { series($0.status.etcdVersion) }
        guard !node.status.voter, let own = series(node.status.etcdVersion), let cluster = members.min(by: <),
            own != cluster, own != (cluster.0, cluster.1 + 1)
        else { return nil }
        let needed = "\(cluster.0).\(cluster.1)"
        return
            "node \(node.metadata.name) cannot become a voter: its etcd \(node.status.etcdVersion ?? "") cannot join "
            + "a cluster of etcd \(needed); install etcd \(needed) there and restart its daemon"
    }

    private static func series(_ version: String?) -> (Int, Int)? {
        let numbers = (version ?? "").split(separator: ".").prefix(2).compactMap { UInt16($0) }
        return numbers.count == 2 ? (Int(numbers[0]), Int(numbers[1])) : nil
    }

    /// The next change of a node's role; nil if none is due. Changes are made one at a time, and only while every
    /// voter is present, so that none can cost the quorum.
    package static func next(_ nodes: [Node], present: Set<NodeID>) -> (node: NodeID, isVoter: Bool)? {
        let byAge = nodes.sorted { ($0.metadata.createdAt, $0.metadata.id) < ($1.metadata.createdAt, $1.metadata.id) }
        let (voters, wanted) = (byAge.filter(\.spec.voter), count(for: nodes.count))
        // It would stay "becoming voter", and hold up every other change.
        if let stuck = voters.first(where: { obstacle(for: $0, among: nodes) != nil }) {
            return (stuck.metadata.id, false)
        }
        guard nodes.allSatisfy({ $0.status.address != nil && $0.spec.voter == $0.status.voter }),
            voters.allSatisfy({ present.contains($0.metadata.id) })
        else { return nil }
        if voters.count > wanted { return voters.last.map { ($0.metadata.id, false) } }
        let workers = byAge.filter {
            !$0.spec.voter && present.contains($0.metadata.id) && obstacle(for: $0, among: nodes) == nil
        }
        guard voters.count < wanted, voters.count + workers.count >= wanted else { return nil }
        return workers.first.map { ($0.metadata.id, true) }
    }
}

extension Node {
    /// Whether the server found its heartbeat.
    package var isReady: Bool { status.conditions.contains { $0.type == .ready && $0.state == .yes } }
}
