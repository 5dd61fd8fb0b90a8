internal import CoveyModel
internal import CoveyNetwork
internal import CoveyPKI
internal import FoundationEssentials
internal import NIOSSL
internal import Synchronization

/// The proxy's two sides of TLS: it verifies servers, and shows guests certificates of their VMs' CAs.
final class TLSContexts: Sendable {
    private struct Key: Hashable {
        let issuer: String
        let name: String
        let isHTTP2: Bool
    }

    private static let mostCached = 1024
    private static let day: TimeInterval = 24 * 3600

    private let http1: NIOSSLContext
    private let both: NIOSSLContext
    private let servers = Mutex<[Key: (context: NIOSSLContext, issued: Date)]>([:])

    /// Blocks, to read the host's CAs.
    init(roots: [String]) throws {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        configuration.additionalTrustRoots = [
            .certificates(try roots.flatMap { try NIOSSLCertificate.fromPEMBytes(Array($0.utf8)) })
        ]
        configuration.applicationProtocols = ["http/1.1"]
        do { http1 = try NIOSSLContext(configuration: configuration) } catch {
            // The host has no CAs.
            configuration.trustRoots = .certificates([])
            http1 = try NIOSSLContext(configuration: configuration)
        }
        configuration.applicationProtocols = ["h2", "http/1.1"]
        both = try NIOSSLContext(configuration: configuration)
    }

    func client(offersHTTP2: Bool) -> NIOSSLContext { offersHTTP2 ? both : http1 }

    /// - Parameter isHTTP2: What the real server has chosen.
    func server(_ name: String, issuer: ProxyTrust.Authority, isHTTP2: Bool) throws -> NIOSSLContext {
        let now = Date()
        let key = Key(issuer: issuer.certificate, name: name, isHTTP2: isHTTP2)
        if let cached = servers.withLock({ $0[key] }), abs(now.timeIntervalSince(cached.issued)) < Self.day {
            return cached.context
        }
        let pair = try CertificateAuthority((issuer.certificate, issuer.key.text), path: "the store").issue(
            serverNames: [name], subject: "covey egress proxy", now: now, lifetime: 30 * Self.day)
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: [.certificate(try NIOSSLCertificate(bytes: Array(pair.certificate.utf8), format: .pem))],
            privateKey: .privateKey(try NIOSSLPrivateKey(bytes: Array(pair.key.utf8), format: .pem)))
        configuration.minimumTLSVersion = .tlsv12
        configuration.applicationProtocols = [isHTTP2 ? "h2" : "http/1.1"]
        configuration.trustRoots = .certificates([])
        let context = try NIOSSLContext(configuration: configuration)
        servers.withLock { servers in
            if servers.count >= Self.mostCached { servers = [:] }
            servers[key] = (context, now)
        }
        return context
    }
}
