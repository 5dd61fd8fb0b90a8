internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials
internal import GRPCCore
internal import Logging
internal import NIOCore
internal import NIOPosix
internal import SwiftProtobuf
internal import Synchronization

/// `covey.peer.Enrollment`: admits nodes that have a join token. Its callers are not authenticated otherwise.
final class EnrollmentService: Covey_Peer_Enrollment.SimpleServiceProtocol {
    /// Raised when nodes of two versions can no longer share a cluster.
    static let protocolVersion: Int64 = 1

    private let context: ServiceContext
    private let host: any ClusterHost
    private let identity: NodeIdentity
    private let logger: Logger
    /// When a refusal with each code was last stored.
    private let lastAudit = Mutex<[ErrorCode: ContinuousClock.Instant]>([:])
    private var repositories: Repositories { context.repositories }

    init(_ context: ServiceContext, host: any ClusterHost, identity: NodeIdentity, logger: Logger) {
        self.context = context
        self.host = host
        self.identity = identity
        self.logger = logger
    }

    func getCA(request: Covey_Peer_GetCARequest, context: ServerContext) async throws -> Covey_Peer_GetCAResponse {
        .with { $0.certificate = identity.ca }
    }

    func enroll(request: Covey_Peer_EnrollRequest, context: ServerContext) async throws -> Covey_Peer_EnrollResponse {
        do { return try await enroll(request) } catch {
            let known = CoveyError.wrapping(error)
            logger.warning(
                "join refused", metadata: ["from": "\(context.remotePeer)", "code": "\(known.code.rawValue)"])
            try? await audit(known, from: context.remotePeer)
            throw RPCError(known.rpcStatus)
        }
    }

    func checkIn(request: Covey_Peer_CheckInRequest, context: ServerContext) async throws -> Covey_Peer_CheckInResponse
    {
        do {
            let node = try NodeID(wire: request.node, "node")
            guard try await ifFound({ try await repositories.nodes.get(node) }) != nil else {
                return .with { $0.removed = true }
            }
            guard request.hasProof else { return .init() }
            let certificate = try await host.signer().renew(node, proof: [UInt8](request.proof))
            return .with { $0.certificate = certificate }
        } catch { throw RPCError(CoveyError.wrapping(error).rpcStatus) }
    }

    /// Anyone can cause a refusal, so each kind is one event that is written at most once a second.
    private func audit(_ error: CoveyError, from peer: String) async throws {
        let isDue = lastAudit.withLock { last in
            if let before = last[error.code], before.duration(to: .now) < .seconds(1) { return false }
            last[error.code] = .now
            return true
        }
        guard isDue else { return }
        // The message of an invalid request may quote the caller's text.
        let reason = error.code == .invalid ? "the request is invalid" : error.message
        let node = context.settings.node
        try await repositories.events.tell(
            Happening(.joinRefused, "refused a join from \(peer): \(reason)", detail: error.code.rawValue),
            about: ResourceReference("node", try await repositories.nodes.name(of: node)), "\(node)", .standard)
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
        let members = try await repositories.nodes.list().items
        try ClusterFeature.admit(node, to: members)
        try await checkReachable(address)
        let signer = try host.signer()
        try signer.check(publicKey: request.publicKey)
        try await tokens.enroll(node, id: request.tokenID, secret: request.tokenSecret)
        let certificate = try await signer.issue(publicKey: request.publicKey, for: node.metadata.id)
        logger.notice("node joined", metadata: ["node": "\(node.metadata.name)", "address": "\(address)"])
        return .with {
            $0.cluster = identity.cluster
            $0.certificate = certificate
            $0.endpoints = members.compactMap(\.status.etcd)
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
