package import CoveyModel

/// The membership of this daemon's host: its files, keys and etcd member. A change makes the daemon restart.
package protocol ClusterHost: Sendable {
    /// Nil on a standalone host.
    var identity: NodeIdentity? { get }
    /// The state, id, store and last error; nothing that needs the store.
    var status: ClusterStatus { get }

    /// Prepares the first node of a cluster.
    func initialize(at address: NodeAddress) async throws
    /// Prepares a further node. `enroll` gets the node's public key, and whether it already runs an etcd member.
    func join(
        at address: NodeAddress, enroll: (_ publicKey: String, _ hasMember: Bool) async throws -> Enrollment
    ) async throws
    /// Becomes a standalone host, after the node's record has been removed.
    func reset() async throws
    /// Removes a node's etcd member, if it has one. Errors: ``ErrorCode/conflict`` if that would cost the quorum.
    func removeMember(of node: Node) async throws

    /// Tests another node's ports, and whether VM packets of an MTU reach it.
    func probe(_ node: Node, mtu: Int) async throws -> [Finding]

    /// Errors: ``ErrorCode/unavailable`` on a worker.
    func signer() throws -> any ClusterSigner
}

/// The cluster's CA, on a voter.
package protocol ClusterSigner: Sendable {
    /// Errors: ``ErrorCode/invalid`` if it cannot sign this key.
    func check(publicKey: String) throws
    /// Signs a node's public key, and stores the certificate with the node.
    func issue(publicKey: String, for node: NodeID) async throws -> String
    /// Signs a known node's key again. Errors: ``ErrorCode/denied`` unless `proof` was made with that key.
    func renew(_ node: NodeID, proof: [UInt8]) async throws -> String
    /// The key of the CA that signs, or of the one with this certificate. Errors: ``ErrorCode/notFound``.
    func key(of certificate: String?) async throws -> String
    /// Creates a CA, and begins the rotation to it.
    func rotate() async throws
}

/// What a node proves itself with, and whom it trusts. Certificates and keys are in PEM form.
package struct NodeIdentity: Sendable {
    /// The cluster's id.
    package var cluster: String
    /// Where it listens.
    package var address: NodeAddress
    /// The cluster's CA.
    package var ca: String
    /// Its private key.
    package var key: String
    /// Its current certificate.
    package var certificate: @Sendable () -> String
    /// Whether it has the CA's key, and so admits new nodes.
    package var isVoter: Bool
    /// The address of an external etcd, with the paths of its credentials; nil if the voters run it.
    package var store: String?

    /// Puts the parts together.
    package init(
        cluster: String, address: NodeAddress, ca: String, key: String, certificate: @escaping @Sendable () -> String,
        isVoter: Bool, store: String?
    ) {
        self.cluster = cluster
        self.address = address
        self.ca = ca
        self.key = key
        self.certificate = certificate
        self.isVoter = isVoter
        self.store = store
    }

    /// The only name in a node's certificate. It is verified, and never resolved.
    package static func dnsName(of node: NodeID) -> String { "\(node).node.covey" }

    /// The node that has such a name.
    static func node(named name: String) -> NodeID? {
        NodeID(String(name.prefix { $0 != "." })).flatMap { dnsName(of: $0) == name ? $0 : nil }
    }
}

/// What a voter gives a joining node.
package struct Enrollment: Sendable {
    /// The cluster's id.
    package var cluster: String
    /// The cluster's CA.
    package var ca: String
    /// The node's certificate.
    package var certificate: String
    /// The address of an external etcd; nil if the voters run it.
    package var store: String?
    /// The voters' etcd endpoints.
    package var endpoints: [String]
    /// The voter that admitted it, as `HOST[:PORT]`.
    package var voter: String
}
