internal import CoveyModel
internal import CoveyPKI
internal import CoveyStore
internal import FoundationEssentials
internal import NIOSSL

/// The certificate that this node shows to users. It issues it itself, from the API's CA in the store.
///
/// That CA is not the cluster's: a standalone host has one too, and tokens outlive `cluster init` and `rotate-ca`.
actor APICertificate {
    private static let lifetime: TimeInterval = 90 * 86400

    private let access: Access
    private let cache: AccessCache
    private let names: [String]
    private var issued: (by: APIAuthority, at: Date, override: NIOSSLContextConfigurationOverride)?

    init(_ access: Access, cache: AccessCache, names: [String]) {
        (self.access, self.cache) = (access, cache)
        self.names = [RemoteAccess.serverName, "localhost", "127.0.0.1", "::1"] + names
    }

    /// The certificate with its CA, and its key.
    func current() async throws -> NIOSSLContextConfigurationOverride {
        // Without the store it still completes handshakes, so that a client learns what is wrong.
        let known = ((try? await cache.state()) ?? cache.last)?.authority
        let authority = if let known { known } else { try await access.authority() }
        if let issued, issued.by == authority, abs(Date().timeIntervalSince(issued.at)) < 12 * 3600 {
            return issued.override
        }
        let pair = try CertificateAuthority((authority.certificate, authority.key), path: "the store")
            .issue(serverNames: names, now: Date(), lifetime: Self.lifetime)
        var override = NIOSSLContextConfigurationOverride()
        override.certificateChain = try NIOSSLCertificate.fromPEMBytes(
            Array((pair.certificate + authority.certificate).utf8)
        )
        .map { .certificate($0) }
        override.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: Array(pair.key.utf8), format: .pem))
        issued = (authority, Date(), override)
        return override
    }
}

extension Access {
    /// The API's CA, which is created if there is none or it is to be replaced.
    func authority(replacing old: APIAuthority? = nil) async throws -> APIAuthority {
        try await authority(replacing: old) {
            let pair = try CertificateAuthority(name: "covey API CA", now: Date()).keyPair()
            return APIAuthority(certificate: pair.certificate, key: pair.key)
        }
    }
}
