internal import CoveyAPI
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import GRPCCore
internal import Logging
internal import NIOCore
internal import NIOPosix
internal import SwiftProtobuf

/// `covey.peer.Enrollment`: admits nodes that have a join token. Its callers are not authenticated otherwise.
struct EnrollmentService: Covey_Peer_Enrollment.SimpleServiceProtocol {
    /// Raised when nodes of two versions can no longer share a cluster.
    static let protocolVersion: Int64 = 1

    let repositories: Repositories
    let host: any ClusterHost
    let identity: NodeIdentity
    let logger: Logger

    func getCA(request: Covey_Peer_GetCARequest, context: ServerContext) async throws -> Covey_Peer_GetCAResponse {
        .with { $0.certificate = identity.ca }
    }

    func enroll(request: Covey_Peer_EnrollRequest, context: ServerContext) async throws -> Covey_Peer_EnrollResponse {
        do { return try await enroll(request) } catch {
            let known = CoveyError.wrapping(error)
            logger.warning(
                "join refused", metadata: ["from": "\(context.remotePeer)", "code": "\(known.code.rawValue)"])
            throw RPCError(known.rpcStatus)
        }
    }

    private func enroll(_ request: Covey_Peer_EnrollRequest) async throws -> Covey_Peer_EnrollResponse {
        guard request.protocol == Self.protocolVersion else {
            throw CoveyError(
                .unsupported, "the cluster runs Covey \(CoveyVersion.current), which cannot admit this host's version",
                remedy: "install the same version on both")
        }
        let node = try Node(request.node)
        guard let address = node.status.address else { throw CoveyError(.invalid, "the node has no address") }
        let tokens = repositories.joinTokens
        try await tokens.enroll(node, id: request.tokenID, secret: request.tokenSecret, dryRun: true)
        try await checkReachable(address)
        let certificate = try await host.issue(publicKey: request.publicKey, for: node.metadata.id)
        let endpoints = try await repositories.nodes.list().items.compactMap(\.status.etcd)
        try await tokens.enroll(node, id: request.tokenID, secret: request.tokenSecret)
        logger.notice("node joined", metadata: ["node": "\(node.metadata.name)", "address": "\(address)"])
        return .with {
            $0.cluster = identity.cluster
            $0.certificate = certificate
            $0.endpoints = endpoints
            if let store = identity.store { $0.store = store }
        }
    }

    /// A joining node listens on its API port meanwhile.
    private func checkReachable(_ address: NodeAddress) async throws {
        do {
            let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connectTimeout(.seconds(5))
            let target = try SocketAddress(ipAddress: "\(address.ip)", port: Int(address.port))
            try await bootstrap.connect(to: target).get().close()
        } catch {
            throw CoveyError(
                .unavailable, "the cluster cannot reach this host at \(address)",
                remedy: "use an --advertise address that all nodes can reach, and open TCP ports "
                    + "\(address.port) to \(Int(address.port) + 3)", retryable: false)
        }
    }
}
