internal import CoveyModel
internal import CoveyNetwork
internal import CoveyPKI
internal import FoundationEssentials
internal import NIOSSL
internal import Synchronization

/// The proxy's two sides of TLS: it verifies servers, and shows guests certificates of its own CA.
final class TLSContexts: Sendable {
    private static let mostCached = 1024
    private static let day: TimeInterval = 24 * 3600

    let client: NIOSSLContext
    private let authority: CertificateAuthority
    private let servers = Mutex<[String: (context: NIOSSLContext, issued: Date)]>([:])

    /// Blocks, to read the host's CAs.
    init(_ authority: ProxyTrust.Authority, roots: [String]) throws {
        self.authority = try CertificateAuthority((authority.certificate, authority.key.text), path: "the store")
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        configuration.applicationProtocols = ["http/1.1"]
        configuration.additionalTrustRoots = [
            .certificates(try roots.flatMap { try NIOSSLCertificate.fromPEMBytes(Array($0.utf8)) })
        ]
        client = try NIOSSLContext(configuration: configuration)
    }

    func server(_ name: String) throws -> NIOSSLContext {
        let now = Date()
        if let cached = servers.withLock({ $0[name] }), abs(now.timeIntervalSince(cached.issued)) < Self.day {
            return cached.context
        }
        let pair = try authority.issue(
            serverNames: [name], subject: "covey egress proxy", now: now, lifetime: 30 * Self.day)
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: [.certificate(try NIOSSLCertificate(bytes: Array(pair.certificate.utf8), format: .pem))],
            privateKey: .privateKey(try NIOSSLPrivateKey(bytes: Array(pair.key.utf8), format: .pem)))
        configuration.minimumTLSVersion = .tlsv12
        configuration.applicationProtocols = ["http/1.1"]
        configuration.trustRoots = .certificates([])
        let context = try NIOSSLContext(configuration: configuration)
        servers.withLock { servers in
            if servers.count >= Self.mostCached { servers = [:] }
            servers[name] = (context, now)
        }
        return context
    }
}
