internal import CoveyModel
internal import CoveyPKI
internal import CoveyRepositories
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
        var authority = if let known { known } else { try await access.authority() }
        if let issued, issued.by == authority, abs(Date().timeIntervalSince(issued.at)) < 12 * 3600 {
            return issued.override
        }
        // The first certificate serves all but strict clients, so a store that does not respond fails no handshake.
        if let completed = try? await access.completing(authority) { authority = completed }
        let pair = try CertificateAuthority((authority.certificate, authority.key), path: "the store")
            .issue(serverNames: names, now: Date(), lifetime: Self.lifetime)
        var override = NIOSSLContextConfigurationOverride()
        override.certificateChain = try NIOSSLCertificate.fromPEMBytes(
            Array((pair.certificate + (authority.reissued ?? "") + authority.certificate).utf8)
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
        try await completing(
            try await authority(replacing: old) {
                let pair = try CertificateAuthority(name: "covey API CA", now: Date()).keyPair()
                return APIAuthority(certificate: pair.certificate, key: pair.key)
            })
    }

    /// Stores a second certificate for a CA whose first fails strict validation.
    fileprivate func completing(_ stored: APIAuthority) async throws -> APIAuthority {
        guard stored.reissued == nil else { return stored }
        var completed = stored
        completed.reissued = try CertificateAuthority((stored.certificate, stored.key), path: "the store").reissued()
        guard completed != stored else { return stored }
        return try await authority(replacing: stored) { completed }
    }
}
