import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyPKI
import CoveyRPC
import CoveyRepositories
import CoveyStorage
import CoveySystem
import CoveyTesting
import FoundationEssentials
import GRPCCore
import GRPCNIOTransportHTTP2Posix
import Logging
import Synchronization
import Testing

@testable import CoveyHTTP
@testable import CoveyServer

/// Nodes that serve TLS on loopback, over one store in memory. The JWT `jwt.USER.GROUP` is valid for an hour.
struct TestCluster: Sendable {
    final class Member: ClusterHost, ArtifactSource, MachineReceiver {
        let identity: NodeIdentity?
        let status = ClusterStatus(state: .member)
        private let no = CoveyError(.unsupported, "not in a test")

        init(_ identity: NodeIdentity) { self.identity = identity }

        func initialize(at address: NodeAddress) throws { throw no }
        func join(at address: NodeAddress, enroll: (String, Bool) async throws -> Enrollment) throws { throw no }
        func reset() throws { throw no }
        func removeMember(of node: Node) throws { throw no }
        func probe(_ node: Node, mtu: Int) -> [Finding] { [] }
        func signer() throws -> any ClusterSigner { throw no }
        func files(of artifact: ArtifactID) throws -> [TransferFile] { throw no }
        func read(
            _ name: String, of artifact: ArtifactID, from offset: Int64,
            into sink: @escaping @Sendable (Int64, [UInt8]) async throws -> Void
        ) throws { throw no }
        func prepare(for machine: MachineID, restoring run: [UInt8]?) throws -> Bool { throw no }
        func receive(_ header: CopyHeader, from sender: NodeID, next: () async throws -> CopyPart?) throws { throw no }
        func digests(of header: CopyHeader, to sink: @escaping DigestSink) throws { throw no }
        func takeOver(_ header: CopyHeader, from sender: NodeID, over link: LiveLink) throws { throw no }
    }

    struct Host: Sendable {
        let id: NodeID
        let gateway = FakeGateway()
        let peers: PeerPool
        var port: UInt16 = 0
        var url: String { "https://127.0.0.1:\(port)" }
    }

    final class Clock: Sendable {
        let offset = Mutex(Duration.zero)
        var now: Timestamp { Timestamp(milliseconds: 1_700_000_000_000).advanced(by: offset.withLock(\.self)) }
    }

    /// Limits that no test reaches by accident.
    static var generous: RemoteLimits {
        var limits = RemoteLimits()
        (limits.reads, limits.writes, limits.sessions, limits.streams, limits.failures) = (9999, 9999, 9999, 9999, 9999)
        return limits
    }

    let folder = "/tmp/cvy-tls-\(UInt64.random(in: .min ... .max))"
    let clock = Clock()
    let repositories: Repositories
    var hosts: [Host] = []
    private let ids: IdentifierSource

    private init(store: any Store) async throws {
        ids = IdentifierSource(time: { [clock] in clock.now })
        repositories = try await Repositories.open(store, ids: ids, now: { [clock] in clock.now })
    }

    static func with(
        nodes: Int = 1, limits: RemoteLimits = generous, http: HTTPLimits? = nil, store: any Store = MemoryStore(),
        _ body: @Sendable (TestCluster) async throws -> Void
    ) async throws {
        var cluster = try await TestCluster(store: store)
        try makeFolder(cluster.folder)
        defer { try? removeTree(cluster.folder) }
        let ca = try CertificateAuthority(name: "test", now: Date())
        try await withThrowingTaskGroup { group in
            defer { group.cancelAll() }
            for name in ["a", "b", "c"].prefix(nodes) { try await cluster.start(name, ca, limits, http, &group) }
            try await until { [cluster] in
                try await cluster.repositories.nodes.present().count == nodes
            }
            try await body(cluster)
        }
    }

    private mutating func start(
        _ name: String, _ ca: CertificateAuthority, _ limits: RemoteLimits, _ http: HTTPLimits?,
        _ group: inout ThrowingTaskGroup<Void, any Error>
    ) async throws {
        let (id, key, nodes) = (ids.next(Node.self), PEM.newKey(), repositories.nodes)
        let certificate = try ca.issue(
            publicKey: PEM.publicKey(of: key), dnsName: NodeIdentity.dnsName(of: id), now: Date(), lifetime: 3600)
        let loopback = try #require(IPAddress("127.0.0.1"))
        let identity = NodeIdentity(
            cluster: "test", address: NodeAddress(ip: loopback, port: 0), ca: try ca.keyPair().certificate, key: key,
            certificate: { certificate }, isVoter: false, store: nil)
        var host = Host(id: id, peers: try PeerPool(identity, local: id, nodes: nodes))
        var settings = ServerSettings(
            socket: "\(folder)/\(name).sock", node: id,
            version: DaemonVersion(version: "1.2.3", commit: nil, instance: "0badcafe", root: folder),
            limits: MachineLimits(cpus: 4, memory: .gibibytes(8)), catalogs: ["acme"])
        settings.consoleFile = { $0 == "index.html" ? "<title>" : nil }
        settings.remote.limits = limits
        settings.secretKeys = NodeKeyRing(directory: "\(folder)/\(name)-keys", peers: host.peers)
        settings.remote.http = http.map { _ in NodeAddress(ip: loopback, port: 0) }
        let (logger, member) = (Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }, Member(identity))
        let end = clock.now.advanced(by: .seconds(3600))
        let server = try APIServer(
            settings: settings, repositories: repositories, gateway: host.gateway, ids: ids,
            verifyJWT: { [clock] jwt in
                let parts = jwt.split(separator: ".").map(String.init)
                guard parts.count == 3, parts[0] == "jwt", clock.now < end else {
                    throw CoveyError(.unauthenticated, "bad JWT")
                }
                return VerifiedClaims(user: parts[1], groups: [parts[2]], expiresAt: end)
            }, cluster: member, peers: host.peers,
            audit: AuditLog(
                directory: "\(folder)/\(name)", node: name, anchor: nil, now: repositories.now, logger: logger),
            logger: logger)
        let (ports, bound) = AsyncStream<UInt16>.makeStream()
        group.addTask {
            defer { bound.finish() }
            try await server.run { bound.yield(0) }
        }
        group.addTask {
            defer { bound.finish() }
            try await server.serveTCP(node: (member, member)) { bound.yield($0) }
        }
        if let http { group.addTask { try await server.serveHTTP(limits: http) { [] } } }
        for await port in ports.prefix(2) { host.port += port }
        var node = Node.simulated(name, id: id, cpus: 64, memory: .gibibytes(64))
        node.status.address = NodeAddress(ip: loopback, port: host.port)
        try await nodes.claim(name, for: id)
        try await nodes.register(node)
        group.addTask { try await nodes.stayPresent(id, as: name, for: 600, clock: StoreClock()) }
        hosts.append(host)
    }

    /// Calls through the first node's socket.
    @discardableResult
    func local<T: Sendable>(_ tenant: String? = nil, _ body: @escaping @Sendable (CoveyClient) async throws -> T)
        async throws -> T
    {
        try await CoveyClient.connect(to: DaemonEndpoint(socket: "\(folder)/a.sock"), tenant: tenant, body)
    }

    /// Calls a node over TLS.
    @discardableResult
    func remote<T: Sendable>(
        _ token: String, tenant: String? = nil, on node: Int = 0,
        _ body: @escaping @Sendable (CoveyClient) async throws -> T
    ) async throws -> T {
        var api = try RemoteAPI(servers: [hosts[node].url])
        (api.token, api.caHash) = (token, try await local { try await $0.access.authority().hash })
        return try await CoveyClient.connect(to: .remote(api), tenant: tenant, body)
    }

    /// A token with a role, or with the permissions of a new one.
    func token(_ role: String, in tenant: String? = "team", ttl: Duration? = nil) async throws -> String {
        let name = "t\(UInt32.random(in: .min ... .max))"
        if role.contains(":") {
            try await local {
                try await $0.access.createRole(name, permissions: role.split(separator: " ").map(String.init))
            }
        }
        return try await local(tenant) {
            try await $0.access.createToken(name, role: role.contains(":") ? name : role, ttl: ttl).secret
        }
    }

    /// A running VM on the first node.
    @discardableResult
    func addMachine(_ name: String, in tenant: String = "team", _ change: (inout MachineSpec) -> Void = { _ in })
        async throws -> VirtualMachine
    {
        var spec = MachineSpec(image: "busybox")
        change(&spec)
        let machine = try await repositories.machines.create(
            try Tenant(tenant), name: name, spec: spec, node: hosts[0].id, requestID: "vm-\(name)"
        ).machine
        return try await repositories.machines.updateStatus(machine.metadata.id) { $0.phase = .running }
    }

    /// A kernel and an image named `base` in tenant `default`.
    func addBase() async throws {
        let node = hosts[0].id
        let kernel = try await repositories.kernels.create(
            .standard, name: "base", spec: KernelSpec(source: "debian", isDefault: true), node: node,
            requestID: "kernel")
        try await repositories.kernels.updateStatus(kernel.kernel.metadata.id) { $0.state = .ready }
        let image = try await repositories.images.create(
            .standard, name: "base", spec: ImageSpec(source: .debian(suite: "sid")), node: node, requestID: "image")
        try await repositories.images.updateStatus(image.image.metadata.id) {
            ($0.state, $0.size) = (.ready, .mebibytes(8))
        }
    }

    /// A client as any gRPC library makes one: it trusts the CA and verifies the address.
    func stock<T: Sendable>(on node: Int = 0, _ body: (PeerPool.Client) async throws -> T) async throws -> T {
        let ca = try await local { try await $0.access.authority().certificate }
        let transport = try HTTP2ClientTransport.Posix(
            node: "127.0.0.1", port: hosts[node].port, name: "localhost",
            security: .tls { $0.trustRoots = NodeTLS.trusting(ca) })
        return try await withGRPCClient(transport: ResettingTransport(transport), handleClient: body)
    }
}

extension GRPCCore.Metadata {
    static func bearer(_ token: String?) -> Self { token.map { ["authorization": "Bearer \($0)"] } ?? [:] }
}

/// Polls until a condition holds.
func until(_ condition: () async throws -> Bool) async throws {
    let end = ContinuousClock.now + .seconds(180)
    while try await !condition() {
        try #require(ContinuousClock.now < end)
        try await Task.sleep(for: .milliseconds(10))
    }
}
