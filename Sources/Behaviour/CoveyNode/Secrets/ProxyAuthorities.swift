internal import CoveyModel
internal import CoveyNetwork
internal import CoveyPKI
internal import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials
internal import Logging

/// The egress proxy's CAs that this node uses. Each is created when it is first needed, and is then kept in memory, so
/// that host networking can change during a store outage.
actor ProxyAuthorities {
    private let vault: SecretVault
    private let logger: Logger
    /// Keeps an older read from replacing a newer one.
    private let turns = Turns<Int>()
    /// By tenant, and for nil the store's. The value is nil for one that cannot be decrypted.
    private var authorities: [String?: ProxyTrust.Authority?] = [:]
    private var certificates: [String: String] = [:]
    /// Two daemons that lack each other's keys would otherwise replace them without end.
    private var mayReplaceKey = true

    init(_ vault: SecretVault, logger: Logger) {
        self.vault = vault
        self.logger = logger
    }

    /// Nil if it cannot be decrypted. The proxy then reads no TLS, and logs why.
    func authority(of tenant: String?) async throws -> ProxyTrust.Authority? {
        if authorities[tenant] == nil { try await turns.run(0) { @Sendable in try await self.read(tenant) } }
        return authorities[tenant] ?? nil
    }

    /// It needs the key of secrets only to create the CA. Errors: an outage, ``ErrorCode/corrupt`` without that key.
    func certificate(of tenant: String) async throws -> String {
        if let known = certificates[tenant] { return known }
        return try await turns.run(0) { @Sendable in try await self.readCertificate(tenant) }
    }

    /// Reads again what is in use, and forgets the rest. Returns whether a certificate has been replaced.
    @discardableResult
    func refresh(keeping used: Set<String>) async throws -> Bool {
        try await turns.run(0) { @Sendable in try await self.readAll(keeping: used) }
    }

    private func readAll(keeping used: Set<String>) async throws -> Bool {
        for tenant in authorities.keys {
            // Reading the CA of a removed tenant would create another.
            if tenant.map(used.contains) == false { authorities[tenant] = nil } else { try await read(tenant) }
        }
        var isReplaced = false
        for (tenant, known) in certificates where try await vault.proxyCertificate(of: tenant) != known {
            certificates[tenant] = nil
            isReplaced = true
        }
        return isReplaced
    }

    private func readCertificate(_ tenant: String) async throws -> String {
        let stored = try await vault.proxyCertificate(of: tenant)
        let certificate = if let stored { stored } else { try await open(tenant).certificate }
        certificates[tenant] = certificate
        return certificate
    }

    private func read(_ tenant: String?) async throws {
        do { authorities[tenant] = try await open(tenant) } catch let error as CoveyError where error.isLostSecret {
            guard mayReplaceKey else {
                logger.error("cannot decrypt the egress proxy's CA", metadata: ["error": "\(error)"])
                authorities.updateValue(nil, forKey: tenant)
                return
            }
            try await vault.replaceLostKey()
            mayReplaceKey = false
            try await read(tenant)
        }
    }

    private func open(_ tenant: String?) async throws -> ProxyTrust.Authority {
        let stored = try await vault.proxyCA(of: tenant) {
            let name = "Covey egress CA" + (tenant.map { " of \($0.prefix(40))" } ?? "")
            let pair = try CertificateAuthority(name: name, now: Date()).keyPair()
            let authority = ProxyTrust.Authority(certificate: pair.certificate, key: SecretValue(pair.key))
            return (pair.certificate, SecretValue(String(decoding: try JSONEncoder().encode(authority), as: UTF8.self)))
        }
        return try JSONDecoder().decode(ProxyTrust.Authority.self, from: Data(stored.text.utf8))
    }
}
