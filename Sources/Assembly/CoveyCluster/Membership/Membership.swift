package import CoveyEtcdStore
internal import CoveyHostNetwork
package import CoveyModel
internal import CoveyPKI
internal import CoveySystem
internal import FoundationEssentials

/// A root's place in a cluster. It overrides the configured store.
package struct Membership: Hashable, Codable, Sendable {
    /// What the next start of the daemon has to do first.
    enum Phase: String, Codable, Sendable {
        /// Move the state to etcd.
        case forming
        /// Set the standalone state aside.
        case joining
        /// Nothing.
        case member
        /// Take its etcd member out of the cluster, and delete the CA's key.
        case demoting
        /// Set the cluster's state aside.
        case leaving
    }

    var phase: Phase
    var cluster: String
    package var address: NodeAddress
    var isVoter: Bool
    /// The address of an external etcd; nil if the voters run it.
    package var store: String?
    /// The voters' etcd endpoints, as last seen.
    var endpoints: [String] = []
    /// The addresses of the other voters, as last seen.
    @EmptyWhenAbsent var voters: [String] = []
    /// When its etcd member last failed to leave.
    var demotionFailedAt: Timestamp?

    /// Whether the node acts as a voter. With an external etcd it has no member.
    package func votes(with member: OwnMember?) -> Bool { isVoter && member?.phase ?? .voting == .voting }

    /// Where a node without an etcd member reaches the voters; nil on a voter, and with an external etcd.
    package func workerStore(_ files: ClusterFiles) throws -> EtcdAddress? {
        isVoter || store != nil ? nil : EtcdAddress(endpoints: try EtcdEndpoint.list(endpoints), tls: files.tls)
    }

    /// Blocks for a few seconds for each voter. Errors: ``ErrorCode/conflict`` if the etcd of one accepts a connection.
    func requireSilentVoters() throws {
        for endpoint in try EtcdEndpoint.list(endpoints) {
            guard let ip = IPAddress(endpoint.host),
                PeerProbe(node: endpoint.host, at: ip).connects(to: UInt16(clamping: endpoint.port))
            else { continue }
            throw CoveyError(
                .conflict, "the etcd of a voter still answers at \(endpoint)",
                remedy: "recover the cluster there, or switch that host off")
        }
    }
}

/// The directory `state/cluster`: the membership, the CA, and the node's key and certificate.
package struct ClusterFiles: Sendable {
    /// The root's directory for state.
    package let state: String

    package init(state: String) {
        self.state = state
    }

    var path: String { "\(state)/cluster" }
    package var ca: String { "\(path)/ca.pem" }
    var caKey: String { "\(path)/ca.key" }
    package var certificate: String { "\(path)/node.pem" }
    var key: String { "\(path)/node.key" }
    /// The directory of the root's etcd member.
    package var member: String { "\(state)/etcd" }
    /// Why the last `cluster init` was rolled back.
    package var failure: String { "\(state)/cluster-failure.json" }
    package var tls: EtcdTLS { EtcdTLS(authorities: ca, certificate: certificate, key: key) }
    private var record: String { "\(path)/membership.json" }

    /// Nil on a standalone host. Errors: ``ErrorCode/corrupt``.
    package func load() throws -> Membership? { try read(record) }

    /// Written after the files that it relies on.
    func save(_ membership: Membership) throws { try write(membership, to: record) }

    package func read<Value: Decodable>(_ file: String) throws -> Value? {
        guard fileExists(file) else { return nil }
        do { return try JSONDecoder().decode(Value.self, from: Data(try readFile(file, limit: 65536))) } catch {
            throw CoveyError(
                .corrupt, "\(file) cannot be read: \(error)", remedy: "restore it from a backup of this host")
        }
    }

    package func write(_ value: some Encodable, to file: String) throws {
        try writeFileAtomically(file, Array(try JSONEncoder().encode(value)))
    }

    package func write(text: String, to file: String) throws {
        try makeFolder(path, mode: 0o700)
        try writeFileAtomically(file, Array(text.utf8))
    }

    /// The key of a CA that a rotation introduces.
    func nextKey(of certificate: String) throws -> String {
        "\(path)/next/\(try PEM.issued(certificate).serial.map { String($0, radix: 16) }.joined()).key"
    }

    package func write(nextKey key: String, of certificate: String) throws {
        try makeFolder("\(path)/next", mode: 0o700)
        try write(text: key, to: try nextKey(of: certificate))
    }

    func removeNextKeys() throws { try removeTree("\(path)/next") }

    /// Makes the root standalone. The record goes first, so that it never outlives the keys.
    package func remove() throws {
        try removeFile(record)
        try removeTree(path)
        try syncFolder(state)
    }
}

extension OwnEtcdSettings {
    /// The member of a voter. One that was configured by hand keeps its address.
    func applying(_ membership: Membership, _ files: ClusterFiles) -> OwnEtcdSettings {
        OwnEtcdSettings(
            listen: listen ?? ("\(membership.address.ip)", Int(membership.address.etcdPort)),
            join: membership.endpoints,
            authority: files.path)
    }
}

/// The store and the etcd member that a root uses: those of its cluster, or else the configured ones.
package func effectiveStore(
    _ store: String?, _ etcd: OwnEtcdSettings, state: String
) throws -> (store: String?, etcd: OwnEtcdSettings) {
    let files = ClusterFiles(state: state)
    guard let membership = try files.load() else { return (store, etcd) }
    // A configured address of the external etcd wins, so that an operator can update it.
    if let external = membership.store { return (store == nil || store == StoreRecord.own ? external : store, etcd) }
    return (StoreRecord.own, etcd.applying(membership, files))
}
