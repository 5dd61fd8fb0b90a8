internal import CoveyEtcdStore
internal import CoveyHostNetwork
package import CoveyModel
package import CoveyNode
internal import CoveyPKI
package import CoveyRepositories
package import CoveyServer
package import CoveySystem
internal import FoundationEssentials
internal import Glibc
internal import Synchronization

/// The membership of this host. A change is stored in its files, and takes effect when the daemon has restarted.
package final class LocalClusterHost: ClusterHost {
    /// What the daemon started with.
    let membership: Membership?
    package let files: ClusterFiles
    package let identity: NodeIdentity?
    private let node: NodeID
    private let configuredStore: String?
    private let remote: RemoteAccess
    private let nodes: Nodes
    private let trust: NodeTrust
    private let restores: Restores
    private let faults: FaultPoints
    private let pool: BlockingPool
    private let certificate: Guarded<String>
    private let lastError: CoveyError?
    /// The stored change that the daemon is about to restart for.
    private let next = Mutex<Membership?>(nil)
    private let turns = Turns<Int>()
    private let (restarts, restartRequests) = AsyncStream<Void>.makeStream()

    /// Reads files, so it must run on a blocking pool.
    package init(
        _ membership: Membership?, node: NodeID, settings: ClusterSettings, repositories: Repositories,
        faults: FaultPoints, pool: BlockingPool
    ) throws {
        let files = ClusterFiles(state: settings.paths.state)
        let certificate = Guarded(membership == nil ? "" : try readText(files.certificate))
        identity = try membership.map {
            NodeIdentity(
                cluster: $0.cluster, address: $0.address, ca: try readText(files.ca), key: try readText(files.key),
                certificate: { certificate.use { $0 } }, isVoter: $0.isVoter, store: $0.store)
        }
        lastError = try files.read(files.failure)
        self.membership = membership
        self.files = files
        self.certificate = certificate
        self.node = node
        nodes = repositories.nodes
        trust = repositories.trust
        restores = repositories.restores
        self.faults = faults
        self.pool = pool
        (configuredStore, remote) = (settings.store, settings.remote)
    }

    package var status: ClusterStatus {
        var status = ClusterStatus(state: isChanging ? .changing : membership == nil ? .standalone : .member)
        status.id = membership?.cluster
        status.store = membership?.store.flatMap { try? StoreRecord.name(of: $0) }
        status.lastError = status.state == .standalone ? lastError : nil
        return status
    }

    var isChanging: Bool { next.withLock { $0 != nil } }

    /// Finishes an `init` in the store. Returns false if the node has been removed; the next start then resets it.
    package func enter() async throws -> Bool {
        guard var membership else { return true }
        if membership.phase == .forming {
            try await nodes.formCluster(id: membership.cluster)
            try await nodes.update(node) { node in
                node.spec.voter = true
                node.spec.overcommit = node.spec.overcommit ?? .clusterDefault
            }
            try faults.reach("cluster.formed")
            membership.phase = .member
            try await pool.run { [files, membership] in try files.save(membership) }
        }
        if try await ifFound({ try await nodes.get(node) }) == nil {
            try await reset()
        } else if membership.isVoter, try await restores.isPending() {
            // Restored records may be from before it voted, and it may now have etcd's only member.
            try await nodes.update(node) { $0.spec.voter = true }
        }
        return !isChanging
    }

    /// Returns once the daemon has to restart.
    package func waitForChange() async throws {
        for await _ in restarts { break }
        // Lets the call that asked for it answer.
        try await Task.sleep(for: .milliseconds(100))
    }

    /// Stores a change and has the daemon restart, unless it is about to already.
    package func change(to membership: Membership) async throws {
        try await turns.run(0) { try await commit(membership) }
    }

    /// Has the daemon restart with the membership that is stored.
    package func restart() async throws {
        try await turns.run(0) {
            if let stored = try await pool.run({ [files] in try files.load() }) { try await commit(stored) }
        }
    }

    /// Has the daemon restart once a heartbeat has found a new epoch, and then waits to be cancelled.
    package func restart(after heartbeat: () async throws -> Void) async throws {
        try await heartbeat()
        // A removal changes the epoch first. If it finishes meanwhile, one restart does for both.
        try await Task.sleep(for: .seconds(1))
        try await restart()
        while true { try await Task.sleep(for: .seconds(3600)) }
    }

    /// Stores the voters' current addresses and etcd endpoints.
    package func remember(voters: [String], endpoints: [String]) async throws {
        try await turns.run(0) {
            guard !isChanging else { return }
            try await pool.run { [files] in
                guard var stored = try files.load(), (stored.voters, stored.endpoints) != (voters, endpoints) else {
                    return
                }
                (stored.voters, stored.endpoints) = (voters, endpoints)
                try files.save(stored)
            }
        }
    }

    /// Uses a new certificate from the next handshake on.
    package func use(certificate text: String) async throws {
        try await pool.run { [files] in try files.write(text: text, to: files.certificate) }
        certificate.use { $0 = text }
    }

    package func initialize(at address: NodeAddress) async throws {
        try await turns.run(0) {
            if (next.withLock { $0 } ?? membership)?.address == address { return }
            let store = configuredStore == StoreRecord.own ? nil : configuredStore
            if status.state == .standalone, try await sharesClusterStore() {
                throw CoveyError(
                    .conflict, "this host's store already belongs to a cluster", remedy: "use covey cluster join")
            }
            try checkStandalone(address, needsEtcd: store == nil)
            try await pool.run { [files, node, configuredStore] in
                // A member that was configured by hand already has a CA, which its peers trust.
                let (adopted, now) = ("\(files.member)/pki", Date())
                let pair =
                    configuredStore == StoreRecord.own
                    ? (try readText("\(adopted)/ca.pem"), try readText("\(adopted)/ca.key"))
                    : try CertificateAuthority(name: "covey cluster", now: now).keyPair()
                if configuredStore == nil { _ = try moveAside(files.member) }
                try files.write(text: pair.0, to: files.ca)
                try files.write(text: pair.1, to: files.caKey)
                try files.write(text: PEM.newKey(), to: files.key)
                let certificate = try LocalSigner.sign(try PEM.publicKey(of: try readText(files.key)), for: node, files)
                try files.write(text: certificate, to: files.certificate)
                try removeFile(files.failure)
            }
            if configuredStore == nil { try await nodes.dissolveCluster() }
            let id = String(UInt64.random(in: 1 << 60 ... .max), radix: 16)
            try await commit(Membership(phase: .forming, cluster: id, address: address, isVoter: true, store: store))
        }
    }

    package func join(at address: NodeAddress, enroll: (String, Bool) async throws -> Enrollment) async throws {
        try await turns.run(0) {
            if next.withLock({ $0 })?.address == address { return }
            let sharesStore = try await sharesClusterStore()
            guard configuredStore == nil || sharesStore || membership != nil else {
                throw CoveyError(
                    .conflict, "this host is configured for the store \(try StoreRecord.name(of: configuredStore))",
                    remedy: "remove the setting store, or run covey cluster init on one of that store's nodes")
            }
            try checkStandalone(address, needsEtcd: configuredStore == nil)
            let (key, hasMember) = (PEM.newKey(), configuredStore == StoreRecord.own)
            // The voter connects to it, to see that the address can be reached.
            let listener = try listenTCP(SocketEndpoint(address.ip, port: remote.covers(address) ? 0 : address.port))
            let enrollment = try await enroll(try PEM.publicKey(of: key), hasMember)
            _ = consume listener
            try faults.reach("cluster.enrolled")
            try await pool.run { [files] in
                try files.write(text: key, to: files.key)
                try files.write(text: enrollment.certificate, to: files.certificate)
                try files.write(text: enrollment.ca, to: files.ca)
                if hasMember {
                    try files.write(text: try readText("\(files.member)/pki/ca.key"), to: files.caKey)
                } else {
                    _ = try moveAside(files.member)
                }
            }
            try await commit(
                Membership(
                    phase: sharesStore ? .member : .joining, cluster: enrollment.cluster, address: address,
                    isVoter: hasMember, store: enrollment.store, endpoints: enrollment.endpoints,
                    voters: [enrollment.voter]))
        }
    }

    package func reset() async throws {
        guard var leaving = membership else { return }
        leaving.phase = .leaving
        try await change(to: leaving)
    }

    package func removeMember(of node: Node) async throws {
        guard let membership, membership.store == nil, let address = node.status.address else { return }
        let others = try await nodes.list().items.filter { $0.metadata.id != node.metadata.id }.compactMap(
            \.status.etcd)
        // A member that does not vote yet has published no endpoint.
        let own = node.status.etcd ?? NodeAddress(ip: address.ip, port: address.etcdPort).description
        try await EtcdMembers(try EtcdEndpoint.list(others), tls: files.tls).remove(at: try EtcdEndpoint.list([own])[0])
    }

    package func probe(_ node: Node, mtu: Int) async throws -> [Finding] {
        guard let address = node.status.address else { return [] }
        let hasOwnPorts = node.status.etcd == NodeAddress(ip: address.ip, port: address.etcdPort).description
        let ports = Array(address.port...address.port + (hasOwnPorts ? 3 : node.status.voter ? 1 : 0))
        return try await pool.run {
            PeerProbe(node: node.metadata.name, at: address.ip).findings(ports: ports, mtu: mtu)
        }
    }

    package func signer() throws -> any ClusterSigner {
        guard let membership, membership.isVoter else { throw CoveyError(.unavailable, "this node is not a voter") }
        return LocalSigner(cluster: membership.cluster, files: files, trust: trust, pool: pool)
    }

    /// A cluster's records in the root's own file come from a restore, and no other node uses them.
    private func sharesClusterStore() async throws -> Bool {
        try await nodes.isCluster() && configuredStore != nil
    }

    private func commit(_ membership: Membership) async throws {
        guard !isChanging || membership.phase == .leaving else { return }
        try await pool.run { [files] in try files.save(membership) }
        next.withLock { $0 = membership }
        try faults.reach("cluster.intended")
        restartRequests.yield()
    }

    private func checkStandalone(_ address: NodeAddress, needsEtcd: Bool) throws {
        if let current = next.withLock({ $0 }) ?? membership {
            throw CoveyError(
                .conflict, "this host is already a node of cluster \(current.cluster), at \(current.address)",
                remedy: "see covey cluster status, or leave it first: covey cluster leave")
        }
        guard !needsEtcd || fileExists(EtcdMember.defaultProgram) else {
            throw CoveyError(.notFound, "etcd is not installed", remedy: "apt-get install etcd-server")
        }
        // The daemon itself may hold the first one.
        for port in address.port + (remote.covers(address) ? 1 : 0)...address.port + 3 {
            do throws(SystemError) { _ = try listenTCP(SocketEndpoint(address.ip, port: port)) } catch {
                guard !error.isErrno(EADDRNOTAVAIL) else {
                    throw CoveyError(.invalid, "\(address.ip) is not an address of this host", remedy: "see ip address")
                }
                throw CoveyError(
                    .conflict, "TCP port \(port) of \(address.ip) cannot be used",
                    remedy: "a node needs four free ports in a row: --advertise ADDRESS:PORT names the first",
                    cause: error)
            }
        }
    }
}

extension EtcdEndpoint {
    /// Parses endpoints of the form `HOST:PORT`.
    static func list(_ texts: [String]) throws -> [EtcdEndpoint] {
        texts.isEmpty ? [] : try EtcdAddress("etcd://\(texts.joined(separator: ","))").endpoints
    }
}
