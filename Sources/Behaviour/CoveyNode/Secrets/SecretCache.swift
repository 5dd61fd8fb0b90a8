internal import CoveyModel
internal import CoveyNetwork
internal import CoveyPKI
internal import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials
internal import Logging

/// The secrets of this node's VMs and the proxy's CA, so that host networking can change during a store outage.
actor SecretCache {
    struct Key: Hashable, Sendable {
        let tenant: String
        let name: String
    }

    private let vault: SecretVault
    private let logger: Logger
    /// Keeps an older read from replacing a newer one.
    private let turns = Turns<Int>()
    /// Nil for one that is missing or cannot be decrypted.
    private var secrets: [Key: DecryptedSecret?] = [:]
    private var cachedAuthority: ProxyTrust.Authority?

    init(_ vault: SecretVault, logger: Logger) {
        self.vault = vault
        self.logger = logger
    }

    /// Returns those that exist, and forgets all others. Errors: an outage, if one is not cached.
    func keep(_ keys: Set<Key>) async throws -> [Key: DecryptedSecret] {
        let missing = keys.subtracting(secrets.keys)
        if !missing.isEmpty { try await turns.run(0) { @Sendable in try await self.read(missing) } }
        secrets = secrets.filter { keys.contains($0.key) }
        return secrets.compactMapValues(\.self)
    }

    /// Reads again all that it has.
    func refresh() async throws { try await turns.run(0) { @Sendable in try await self.readAll() } }

    /// Nil if it cannot be decrypted. The proxy then fails the connections that need it, and logs why.
    func authority() async throws -> ProxyTrust.Authority? {
        if cachedAuthority == nil { try await readAuthority() }
        return cachedAuthority
    }

    private func readAll() async throws {
        try await read(Set(secrets.keys))
        if cachedAuthority != nil { try await readAuthority() }
    }

    private func read(_ keys: Set<Key>) async throws {
        for key in keys {
            do { secrets[key] = try await vault.open(key.name, in: key.tenant) } catch let error as CoveyError
                where error.isLostSecret
            {
                if error.code == .corrupt {
                    logger.error("cannot decrypt a secret", metadata: ["secret": "\(key.name)", "error": "\(error)"])
                }
                secrets.updateValue(nil, forKey: key)
            }
        }
    }

    private func readAuthority() async throws {
        do {
            let stored = try await vault.proxyCA(generate: Self.newAuthority)
            cachedAuthority = try JSONDecoder().decode(ProxyTrust.Authority.self, from: Data(stored.text.utf8))
        } catch let error as CoveyError where error.isLostSecret {
            logger.error("cannot decrypt the egress proxy's CA", metadata: ["error": "\(error)"])
        }
    }

    private static func newAuthority() throws -> SecretValue {
        let pair = try CertificateAuthority(name: "Covey egress CA", now: Date()).keyPair()
        let authority = ProxyTrust.Authority(certificate: pair.certificate, key: SecretValue(pair.key))
        return SecretValue(String(decoding: try JSONEncoder().encode(authority), as: UTF8.self))
    }
}

extension CoveyError {
    /// Whether a secret was deleted or cannot be decrypted.
    var isLostSecret: Bool { code == .notFound || code == .corrupt }
}
