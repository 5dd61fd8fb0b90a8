internal import CoveyModel
internal import CoveyPKI
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import NIOCore
internal import NIOSSL
internal import NIOTLS
internal import Synchronization

/// The TLS of the API's TCP ports, which nodes and users share.
///
/// A client that asks for a node's name gets the node's certificate, and any other the API's. A client certificate is
/// optional, which the gRPC transport's own TLS cannot do. One that names a node must come from the cluster's CA; any
/// other counts only if it is registered.
final class TLSListener: Sendable {
    static let connectionsPerAddress = 256
    static let connections = 4096

    private let context: NIOSSLContext
    private let nodeAuthorities: [PeerCertificate]
    private let open = Mutex<[String: Int]>([:])

    init(_ certificate: APICertificate, node: NodeIdentity?) throws {
        let nodeTLS = try node.map { try NodeTLS($0) }
        // The one configuration that needs no certificate yet.
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv13
        configuration.certificateVerification = .optionalVerification
        configuration.trustRoots = .certificates([])
        configuration.applicationProtocols = ["h2"]
        configuration.sslContextCallback = { values, promise in
            if let nodeTLS, values.serverHostname.flatMap({ NodeIdentity.node(named: $0) }) != nil {
                return promise.succeed(nodeTLS.sslContextConfigurationOverride)
            }
            promise.completeWithTask { try await certificate.current() }
        }
        context = try NIOSSLContext(configuration: configuration)
        nodeAuthorities = PeerCertificate.all(pem: node?.ca ?? "")
    }

    /// The client certificate of a call's connection, whose key the client has proved to hold.
    static func certificate(of context: ServerContext) -> PeerCertificate? {
        (context.transportSpecific as? HTTP2ServerTransport.Posix.Context)?.peerCertificate.map { PeerCertificate($0) }
    }

    /// Puts TLS before everything else in a connection's pipeline.
    @Sendable func accepted(_ connection: any Channel) -> EventLoopFuture<Void> {
        connection.eventLoop.makeCompletedFuture {
            try count(connection)
            let tls = NIOSSLServerHandler(context: context) { [nodeAuthorities] chain, promise in
                let leaf = chain.first.flatMap { try? PeerCertificate(der: $0.toDERBytes()) }
                let isAccepted = leaf.map { $0.node == nil || $0.isValid(under: nodeAuthorities) } ?? false
                promise.succeed(isAccepted ? .certificateVerified : .failed)
            }
            try connection.pipeline.syncOperations.addHandlers([tls, HandshakeDeadline()], position: .first)
        }
    }

    private func count(_ connection: any Channel) throws {
        let address = connection.remoteAddress?.ipAddress ?? "unknown"
        try open.withLock { open in
            guard open[address, default: 0] < Self.connectionsPerAddress, open["", default: 0] < Self.connections else {
                throw CoveyError(.exhausted, "too many connections")
            }
            for key in [address, ""] { open[key, default: 0] += 1 }
        }
        connection.closeFuture.whenComplete { _ in
            self.open.withLock { open in
                for key in [address, ""] { open[key] = open[key].flatMap { $0 > 1 ? $0 - 1 : nil } }
            }
        }
    }
}

/// Closes a connection whose handshake takes too long.
private final class HandshakeDeadline: ChannelInboundHandler {
    typealias InboundIn = NIOAny

    private var timer: Scheduled<Void>?

    func handlerAdded(context: ChannelHandlerContext) {
        timer = context.eventLoop.scheduleTask(in: .seconds(20)) { [channel = context.channel] in
            channel.close(promise: nil)
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) { timer?.cancel() }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case TLSUserEvent.handshakeCompleted? = event as? TLSUserEvent { timer?.cancel() }
        context.fireUserInboundEventTriggered(event)
    }
}
