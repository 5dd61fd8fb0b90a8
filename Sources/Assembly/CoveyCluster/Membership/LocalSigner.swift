internal import CoveyModel
internal import CoveyPKI
internal import CoveyRepositories
internal import CoveyServer
internal import CoveySystem
internal import FoundationEssentials

/// The cluster's CA, in the files of a voter.
struct LocalSigner: ClusterSigner {
    /// How long a node's certificate lasts. It is renewed after half of that.
    static let lifetime: TimeInterval = 90 * 24 * 3600

    let cluster: String
    let files: ClusterFiles
    let trust: NodeTrust
    let pool: BlockingPool

    /// Signs a node's public key without storing anything. Blocks.
    static func sign(_ publicKey: String, for node: NodeID, _ files: ClusterFiles) throws -> String {
        try CertificateAuthority((try readText(files.ca), try readText(files.caKey)), path: files.ca)
            .issue(publicKey: publicKey, dnsName: NodeIdentity.dnsName(of: node), now: Date(), lifetime: lifetime)
    }

    /// The text that a node signs to prove that it has its key.
    static func challenge(cluster: String) -> String { "renew my certificate in Covey cluster \(cluster)" }

    func check(publicKey: String) throws { try PEM.check(publicKey: publicKey) }

    func issue(publicKey: String, for node: NodeID) async throws -> String {
        let certificate = try await pool.run { try Self.sign(publicKey, for: node, files) }
        try await trust.record([try PEM.issued(certificate)], publicKey: publicKey, of: node)
        return certificate
    }

    func renew(_ node: NodeID, proof: [UInt8]) async throws -> String {
        guard let publicKey = try await trust.publicKey(of: node),
            try PEM.isSignature(Data(proof), of: Self.challenge(cluster: cluster), by: publicKey)
        else {
            throw CoveyError(
                .denied, "the cluster does not know this key for node \(node)",
                remedy: "remove the node with covey node rm, and join it again")
        }
        return try await issue(publicKey: publicKey, for: node)
    }

    func key(of certificate: String?) async throws -> String {
        try await pool.run {
            let current = try readText(files.caKey)
            guard let certificate, try !PEM.isKey(current, of: certificate) else { return current }
            let path = try files.nextKey(of: certificate)
            guard fileExists(path) else { throw CoveyError(.notFound, "this voter does not have the new CA's key") }
            return try readText(path)
        }
    }

    func rotate() async throws {
        let (old, new) = try await pool.run {
            // TLS libraries find an issuer by its name, so two trusted CAs must not share one.
            let name = "covey cluster \(String(UInt64.random(in: .min ... .max), radix: 16))"
            let pair = try CertificateAuthority(name: name, now: Date()).keyPair()
            try files.write(nextKey: pair.key, of: pair.certificate)
            return (try readText(files.ca), pair.certificate)
        }
        try await trust.rotate(from: old, to: new)
    }
}
