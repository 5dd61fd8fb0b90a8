internal import CoveyModel
internal import CoveyPKI
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import NIOCertificateReloading
internal import NIOSSL

/// The TLS of connections between nodes. Each handshake uses the current certificate, so a renewal drops nothing.
struct NodeTLS: CertificateReloader {
    private let identity: NodeIdentity
    private let key: NIOSSLPrivateKey

    init(_ identity: NodeIdentity) throws {
        self.identity = identity
        key = try NIOSSLPrivateKey(bytes: Array(identity.key.utf8), format: .pem)
    }

    var sslContextConfigurationOverride: NIOSSLContextConfigurationOverride {
        var override = NIOSSLContextConfigurationOverride()
        // Without a chain the transport refuses to start, and a running one keeps the certificate that it has.
        guard let chain = try? NIOSSLCertificate.fromPEMBytes(Array(identity.certificate().utf8)) else {
            return override
        }
        override.certificateChain = chain.map { .certificate($0) }
        override.privateKey = .privateKey(key)
        return override
    }

    /// For hosts that have no certificate yet.
    func enrollmentServer() throws -> HTTP2ServerTransport.Posix.TransportSecurity {
        try .tls(certificateReloader: self)
    }

    /// The server's certificate must have the connection's authority as its name.
    func client() throws -> HTTP2ClientTransport.Posix.TransportSecurity {
        try .mTLS(certificateReloader: self) { $0.trustRoots = Self.trusting(identity.ca) }
    }

    static func trusting(_ ca: String) -> TLSConfig.TrustRootsSource {
        .certificates([.bytes(Array(ca.utf8), format: .pem)])
    }
}

extension PeerCertificate {
    /// The node that it names; nil if it names none.
    var node: NodeID? { dnsName.flatMap { NodeIdentity.node(named: $0) } }
}

extension HTTP2ClientTransport.Posix {
    /// A transport to a port of another node, by address or DNS name.
    init(node host: String, port: UInt16, name: String, security: TransportSecurity) throws {
        let config = Config.defaults { config in
            config.http2.authority = name
            config.http2.targetWindowSize = 8 << 20
            config.http2.maxFrameSize = 1 << 20
            config.connection.flushCoalescing = nil
            // Without allowWithoutCalls, the transport stops its pings for good when the first call has ended.
            // Each ping restarts the timeout, which must therefore be shorter than the interval.
            config.connection.keepalive = .init(time: .seconds(25), timeout: .seconds(20), allowWithoutCalls: true)
        }
        let target: any ResolvableTarget =
            switch IPAddress(host) {
            case .v4?: .ipv4(address: host, port: Int(port))
            case .v6?: .ipv6(address: host, port: Int(port))
            case nil: .dns(host: host, port: Int(port))
            }
        try self.init(target: target, transportSecurity: security, config: config)
    }
}
