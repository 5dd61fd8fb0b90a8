internal import CoveyAPI
package import CoveyModel
internal import CoveyRPC
package import CoveyRepositories
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import SwiftProtobuf
internal import Synchronization

/// Connections to the other nodes: one to each, opened on first use and shared by all calls.
package final class PeerPool: Sendable {
    typealias Transport = ResettingTransport<HTTP2ClientTransport.Posix>
    typealias Client = GRPCClient<Transport>

    private struct Connection {
        let client: Client
        let task: Task<Void, any Error>
    }

    let nodes: Nodes
    let local: NodeID
    private let tls: NodeTLS
    private let connections = Mutex<[NodeID: Connection]>([:])

    /// Creates an empty pool. Errors: the identity's key cannot be read.
    package init(_ identity: NodeIdentity, local: NodeID, nodes: Nodes) throws {
        tls = try NodeTLS(identity)
        self.local = local
        self.nodes = nodes
    }

    deinit { for connection in connections.withLock({ $0.values }) { connection.task.cancel() } }

    /// How long a transfer may make no progress. Its sender may have to read a whole disk first.
    static let stallLimit = Duration.seconds(1800)

    static var streamOptions: CallOptions {
        var options = CallOptions.defaults
        // Named for requests, it bounds what is received.
        options.maxRequestMessageBytes = 64 << 20
        return options
    }

    static var options: CallOptions {
        var options = streamOptions
        options.timeout = .seconds(20)
        return options
    }

    /// Calls a node. Errors: what its daemon sent; ``ErrorCode/unavailable`` naming the node if it cannot be reached.
    @_semantics("optimize.sil.specialize.generic.never")
    func call<T>(_ node: NodeID, _ body: (Client) async throws -> T) async throws -> T {
        let client = try await client(for: node)
        do { return try await body(client) } catch let error as RPCError {
            if error.isFromDaemon { throw CoveyError(error) }
            if error.code == .unimplemented {
                throw CoveyError(
                    .unsupported, "node \(try await nodes.name(of: node)) runs an older version",
                    remedy: "upgrade Covey there")
            }
            try Task.checkCancellation()
            // The next call connects afresh, without the transport's back-off, and to the address that is stored then.
            let broken = connections.withLock { $0[node]?.client === client ? $0.removeValue(forKey: node) : nil }
            broken?.client.beginGracefulShutdown()
            throw unreachable(try await nodes.name(of: node), error.message)
        }
    }

    private func client(for id: NodeID) async throws -> Client {
        if let open = connections.withLock({ $0[id] }) { return open.client }
        let node = try await nodes.get(id)
        guard let address = node.status.address else {
            throw unreachable(node.metadata.name, "it has not joined the cluster")
        }
        guard try await nodes.present().contains(id) else {
            throw unreachable(node.metadata.name, "it sends no heartbeats")
        }
        let transport = try HTTP2ClientTransport.Posix(
            node: "\(address.ip)", port: address.port, name: NodeIdentity.dnsName(of: id), security: try tls.client())
        return connections.withLock { connections in
            if let open = connections[id] { return open.client }
            let client = GRPCClient(transport: Transport(transport))
            connections[id] = Connection(client: client, task: Task { try await client.runConnections() })
            return client
        }
    }

    private func unreachable(_ name: String, _ reason: String) -> CoveyError {
        CoveyError(
            .unavailable, "node \(name) cannot be reached: \(reason)",
            remedy: "check its daemon and the network: covey cluster status", resource: ResourceReference("node", name))
    }

    /// Fetches the key of the CA that signs, or of the one with this certificate. Only voters get it.
    package func fetchCAKey(of certificate: String? = nil) async throws -> String {
        let request = Covey_Peer_GetCAKeyRequest.with { if let certificate { $0.certificate = certificate } }
        var failure = CoveyError(.unavailable, "the cluster has no other voter")
        for voter in try await nodes.list().items where voter.status.voter && voter.metadata.id != local {
            do {
                return try await call(voter.metadata.id) {
                    try await Covey_Peer_Peers.Client(wrapping: $0).getCAKey(request, options: Self.options).key
                }
            } catch let error as CoveyError { failure = error }
        }
        throw failure
    }
}
