internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Logging

/// The secrets of this node's VMs, so that host networking can change during a store outage.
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

    private func readAll() async throws { try await read(Set(secrets.keys)) }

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
}

extension CoveyError {
    /// Whether a secret was deleted or cannot be decrypted.
    var isLostSecret: Bool { code == .notFound || code == .corrupt }
}
