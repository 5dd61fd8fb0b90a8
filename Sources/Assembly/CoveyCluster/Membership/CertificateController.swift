package import CoveyEtcdStore
internal import CoveyModel
internal import CoveyPKI
package import CoveyRepositories
package import CoveyServer
internal import CoveySystem
internal import FoundationEssentials
internal import Logging

/// Renews this node's certificate, applies revocations to its etcd member, and follows a rotation of the CA.
package struct CertificateController: Sendable {
    package let host: LocalClusterHost
    package let identity: NodeIdentity
    let contact: VoterContact
    package let trust: NodeTrust
    package let peers: PeerPool
    package let member: EtcdMember?

    package init(
        host: LocalClusterHost, identity: NodeIdentity, contact: VoterContact, trust: NodeTrust, peers: PeerPool,
        member: EtcdMember?
    ) {
        (self.host, self.identity, self.contact, self.trust) = (host, identity, contact, trust)
        (self.peers, self.member) = (peers, member)
    }

    private var files: ClusterFiles { host.files }
    private var pool: BlockingPool { contact.pool }

    /// Renews the certificate after half of its lifetime. A worker needs no store for that.
    func renewIfDue() async throws {
        guard try PEM.expiry(of: identity.certificate()) < Date() + LocalSigner.lifetime / 2 else { return }
        try await renew()
    }

    /// Returns false while it waits for something that no change in the store announces.
    func reconcile() async throws -> Bool {
        let own = try await [PEM.issued(identity.certificate())] + (member?.ownCertificates() ?? [])
        try await trust.record(own, publicKey: try PEM.publicKey(of: identity.key), of: contact.node)
        try await member?.revoke(try await trust.revoked())
        guard let rotation = try await trust.rotation() else { return true }
        if try await apply(rotation) {
            // Every TLS context of the daemon is built at its start.
            try await host.restart()
            return true
        }
        guard try await member?.hasCurrentTrust() ?? true,
            try rotation.step == .trust || PEM.isIssued(identity.certificate(), by: rotation.new)
        else { return false }
        try await trust.acknowledge(rotation, by: contact.node)
        return true
    }

    /// Brings the files in line with a step. Returns whether the daemon has to restart.
    private func apply(_ rotation: CARotation) async throws -> Bool {
        var hasChanged = false
        if identity.isVoter { hasChanged = try await takeKey(for: rotation) }
        if rotation.step != .trust, try !PEM.isIssued(identity.certificate(), by: rotation.new) {
            try await renew(by: rotation.new)
            // A voter that has not reached this step yet signs with the old key.
            guard try PEM.isIssued(identity.certificate(), by: rotation.new) else { return false }
            hasChanged = true
        }
        guard identity.ca != rotation.bundle else { return hasChanged }
        try await pool.run { try files.write(text: rotation.bundle, to: files.ca) }
        return true
    }

    /// Fetches the new CA's key, and signs with it from the second step on. Returns whether the signing key changed.
    private func takeKey(for rotation: CARotation) async throws -> Bool {
        if try await pool.run({ try PEM.isKey(try readText(files.caKey), of: rotation.new) }) { return false }
        let known = try await ifFound { try await host.signer().key(of: rotation.new) }
        let key = if let known { known } else { try await peers.fetchCAKey(of: rotation.new) }
        return try await pool.run {
            guard rotation.step != .trust else {
                if known == nil { try files.write(nextKey: key, of: rotation.new) }
                return false
            }
            try files.write(text: key, to: files.caKey)
            try files.removeNextKeys()
            return true
        }
    }

    /// - Parameter ca: The certificate is used only if this CA has signed it.
    private func renew(by ca: String? = nil) async throws {
        let renewed: String?
        if identity.isVoter {
            renewed = try await host.signer().issue(publicKey: try PEM.publicKey(of: identity.key), for: contact.node)
        } else {
            renewed = try await contact.renew()
        }
        guard let renewed, try ca.map({ try PEM.isIssued(renewed, by: $0) }) ?? true else { return }
        try await host.use(certificate: renewed)
        contact.logger.notice("renewed this node's certificate")
    }
}
