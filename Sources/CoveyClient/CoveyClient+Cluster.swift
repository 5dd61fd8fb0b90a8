internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient {
    /// For calls that wait for other nodes or for etcd.
    var longOptions: CallOptions {
        var options = options
        options.timeout = .seconds(120)
        return options
    }

    /// Asks the daemon to form a cluster; it restarts.
    package func initCluster(advertise: String) async throws {
        _ = try await repeatable {
            try await cluster.initialize(.with { $0.advertise = advertise }, options: longOptions)
        }
    }

    /// Asks the daemon to join a cluster; it restarts.
    package func joinCluster(advertise: String, token: String, peers: [String]) async throws {
        let request = Covey_V1_JoinClusterRequest.with {
            ($0.advertise, $0.token, $0.peers) = (advertise, token, peers)
        }
        _ = try await repeatable { try await cluster.join(request, options: longOptions) }
    }

    /// Asks the daemon to leave its cluster; it restarts.
    package func leaveCluster() async throws {
        _ = try await repeatable { try await cluster.leave(.init(), options: longOptions) }
    }

    /// Removes another node. `force` confirms that its host is off. Returns what was lost with it.
    @discardableResult
    package func removeNode(_ name: String, force: Bool) async throws -> [String] {
        let request = Covey_V1_RemoveNodeRequest.with { ($0.name, $0.force) = (name, force) }
        return try await repeatable { try await cluster.removeNode(request, options: longOptions) }.lost
    }

    /// Suspends fencing and failover for a time; zero ends a hold.
    package func holdCluster(for duration: Duration) async throws {
        let request = Covey_V1_HoldClusterRequest.with {
            $0.duration = Google_Protobuf_Duration(milliseconds: duration.wholeMilliseconds)
        }
        _ = try await repeatable { try await cluster.hold(request, options: longOptions) }
    }

    /// Asks for a VM to be moved; nil lets the scheduler choose. Returns the target, the mode that is used, and why
    /// `auto` did not choose `live`.
    package func migrateMachine(
        _ name: String, to node: String?, mode: MigrationMode
    ) async throws -> (mutation: Mutation<VirtualMachine>, node: String, mode: MigrationMode, notLive: String?) {
        let request = Covey_V1_MigrateVirtualMachineRequest.with {
            ($0.tenant, $0.name, $0.requestID, $0.mode) = (tenant, name, Self.requestID(), mode.wire)
            if let node { $0.node = node }
        }
        let answer = try await once { try await machines.migrate(request, options: options) }
        return (
            try await mutate { answer.mutation }, answer.node, try MigrationMode(wire: answer.mode, "mode"),
            answer.hasNotLive ? answer.notLive : nil
        )
    }

    /// Cordons a node and moves its VMs and other data.
    package func drainNode(_ name: String, progress: @escaping @Sendable (DrainStep) -> Void) async throws
        -> [DrainStep]
    {
        try await once {
            try await nodes.drain(.with { $0.name = name }, options: streamOptions) { response in
                var results: [DrainStep] = []
                for try await message in response.messages {
                    let step = try DrainStep(message)
                    progress(step)
                    if step.moved || step.error != nil { results.append(step) }
                }
                return results
            }
        }
    }

    /// Begins to replace the cluster's CA.
    package func rotateCA() async throws {
        _ = try await once { try await cluster.rotateCA(.init(), options: longOptions) }
    }

    /// The daemon's view of its cluster.
    package func clusterStatus() async throws -> ClusterStatus {
        try await repeatable { try ClusterStatus(try await cluster.status(.init(), options: options)) }
    }

    /// The daemon's tests of the way to the other nodes; empty outside a cluster.
    package func checkPeers() async throws -> [Finding] {
        try await once { try await cluster.checkPeers(.init(), options: longOptions) }.items.map {
            Finding($0.check, $0.passed ? .pass : .failure, $0.message, remedy: $0.hasRemedy ? $0.remedy : nil)
        }
    }

    /// Creates a join token, with the daemon's defaults for nil. `secret` is what a joining host is given.
    package func createJoinToken(ttl: Duration?, uses: Int?) async throws -> (token: JoinToken, secret: String) {
        let request = Covey_V1_CreateJoinTokenRequest.with {
            if let ttl { $0.ttl = Google_Protobuf_Duration(milliseconds: ttl.wholeMilliseconds) }
            if let uses { $0.uses = Int64(uses) }
        }
        let answer = try await repeatable { try await cluster.createToken(request, options: options) }
        return (try JoinToken(answer.token), answer.secret)
    }

    /// The join tokens that can still be used.
    package func listJoinTokens() async throws -> [JoinToken] {
        try await repeatable { try await cluster.listTokens(.init(), options: options).items.map { try JoinToken($0) } }
    }

    /// Revokes a join token.
    package func deleteJoinToken(_ id: String) async throws {
        _ = try await repeatable { try await cluster.deleteToken(.with { $0.id = id }, options: options) }
    }
}
