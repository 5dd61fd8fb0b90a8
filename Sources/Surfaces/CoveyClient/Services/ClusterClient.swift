internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var cluster: ClusterClient { ClusterClient(client: self) } }

/// Cluster membership.
package struct ClusterClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Cluster.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Asks the daemon to form a cluster; it restarts.
    package func initialize(advertise: String) async throws {
        _ = try await client.repeatable {
            try await rpc.initialize(.with { $0.advertise = advertise }, options: client.longOptions)
        }
    }

    /// Asks the daemon to join a cluster; it restarts.
    package func join(advertise: String, token: String, peers: [String]) async throws {
        let request = Covey_V1_JoinClusterRequest.with {
            ($0.advertise, $0.token, $0.peers) = (advertise, token, peers)
        }
        _ = try await client.repeatable { try await rpc.join(request, options: client.longOptions) }
    }

    /// Asks the daemon to leave its cluster; it restarts.
    package func leave() async throws {
        _ = try await client.repeatable { try await rpc.leave(.init(), options: client.longOptions) }
    }

    /// Removes another node. `force` confirms that its host is off. Returns what was lost with it, or nil if the
    /// response with that list did not arrive.
    @discardableResult
    package func removeNode(_ name: String, force: Bool) async throws -> [String]? {
        struct Removal: Sendable {
            let reference: String
            var lost: [String]?
        }
        let removal: Removal = try await client.deleting(name, id: \Removal.reference) { reference in
            let request: Covey_V1_RemoveNodeRequest = .with {
                $0.name = reference
                $0.force = force
            }
            return Removal(
                reference: reference, lost: try await rpc.removeNode(request, options: client.longOptions).lost)
        } readFirst: {
            let nodes: [Node] = try await client.nodes.list()
            let node: Node = try nodes.existing { $0.metadata.name == name || "\($0.metadata.id)" == name }
            return Removal(reference: "\(node.metadata.id)", lost: force ? nil : [])
        }
        return removal.lost
    }

    /// Suspends fencing and failover for a time; zero ends a hold.
    package func hold(for duration: Duration) async throws {
        let request = Covey_V1_HoldClusterRequest.with {
            $0.duration = Google_Protobuf_Duration(milliseconds: duration.wholeMilliseconds)
        }
        _ = try await client.repeatable { try await rpc.hold(request, options: client.longOptions) }
    }

    /// Begins to replace the cluster's CA.
    package func rotateCA() async throws {
        _ = try await client.once { try await rpc.rotateCA(.init(), options: client.longOptions) }
    }

    /// The daemon's view of its cluster.
    package func status() async throws -> ClusterStatus {
        try await client.repeatable { try ClusterStatus(try await rpc.status(.init(), options: options)) }
    }

    /// The daemon's tests of the way to the other nodes; empty outside a cluster.
    package func checkPeers() async throws -> [Finding] {
        try await client.once { try await rpc.checkPeers(.init(), options: client.longOptions) }.items.map {
            Finding($0.check, $0.passed ? .pass : .failure, $0.message, remedy: $0.hasRemedy ? $0.remedy : nil)
        }
    }

    /// Creates a join token, with the daemon's defaults for nil. `secret` is what a joining host is given.
    package func createJoinToken(ttl: Duration?, uses: Int?) async throws -> (token: JoinToken, secret: String) {
        let request = Covey_V1_CreateJoinTokenRequest.with {
            if let ttl { $0.ttl = Google_Protobuf_Duration(milliseconds: ttl.wholeMilliseconds) }
            if let uses { $0.uses = Int64(uses) }
        }
        let answer = try await client.repeatable { try await rpc.createToken(request, options: options) }
        return (try JoinToken(answer.token), answer.secret)
    }

    /// The join tokens that can still be used.
    package func listJoinTokens() async throws -> [JoinToken] {
        try await client.repeatable {
            try await rpc.listTokens(.init(), options: options).items.map { try JoinToken($0) }
        }
    }

    /// Revokes a join token.
    package func deleteJoinToken(_ id: String) async throws {
        _ = try await client.deleting(id, id: \String.self) { _ in
            _ = try await rpc.deleteToken(.with { $0.id = id }, options: options)
            return id
        } readFirst: {
            try await listJoinTokens().existing { $0.id == id }.id
        }
    }
}
