import CoveyAPI
import CoveyModel
import CoveyPKI
import CoveyRepositories
import CoveyStorage
import CoveySystem
import CoveyTesting
import FoundationEssentials
import Logging
import Synchronization
import Testing

@testable import CoveyNode
@testable import CoveyServer

/// The agents of the nodes a, b and c, each with a simulated host and real files, over a store that can be restored.
final class AgentCluster: Sendable {
    final class Host: Sendable {
        let name: String
        let id = AgentCluster.ids.next(Node.self)
        let simulated = SimulatedHost()
        let root: String
        fileprivate let running = Mutex<(agent: NodeAgent, task: Task<Void, any Error>)?>(nil)

        init(_ name: String, in directory: String) { (self.name, root) = (name, "\(directory)/\(name)") }

        var layout: NodeLayout { NodeLayout(machines: "\(root)/vms", run: "\(root)/run") }
        var artifacts: DirectoryArtifacts {
            DirectoryArtifacts(base: SimulatedArtifacts(simulated, tools: "\(root)/tools"), root: root)
        }
        var agent: NodeAgent {
            get throws {
                guard let agent = running.withLock({ $0?.agent }) else { throw CoveyError(.unavailable, "it is down") }
                return agent
            }
        }

        func path(_ volume: VolumeID) -> String { "\(root)/volumes/\(volume)" }

        func leak(of resource: String) async throws -> Leak {
            let leaks = try await agent.leaks()
            return try #require(leaks.first { $0.resource == resource }, "\(leaks)")
        }

        /// Waits until the node has written the name of some data next to it.
        func awaitNote<Subject>(_ kind: DataKind, _ id: Identifier<Subject>) async throws {
            try await until { try agent.node.notes.read(kind, "\(id)").name != nil }
        }
    }

    private struct Peers: MachinePeers {
        let cluster: AgentCluster
        let local: NodeID

        func target(for machine: VirtualMachine) async throws -> NodeID {
            try await MoveTargets(cluster.repositories, from: local).migration(of: machine, to: nil)
        }

        func standby(for machine: VirtualMachine) async throws -> (node: NodeID, shortage: CoveyError?) {
            try await MoveTargets(cluster.repositories, from: local).standby(for: machine)
        }

        func prepare(_ node: NodeID, for machine: MachineID, restoring run: [UInt8]?) async throws -> Bool {
            try await cluster.host(node).agent.receiver.prepare(for: machine, restoring: run)
        }

        func send(_ header: CopyHeader, to node: NodeID, _ produce: @Sendable (CopySink) async throws -> Void)
            async throws
        {
            let (stream, sink) = AsyncStream<CopyPart>.makeStream()
            try await produce { sink.yield($0) }
            sink.yield(.end)
            sink.finish()
            var parts = stream.makeAsyncIterator()
            try await cluster.host(node).agent.receiver.receive(header, from: local) { await parts.next() }
        }

        func digests(of header: CopyHeader, on node: NodeID, to sink: @escaping DigestSink) async throws {
            try await cluster.host(node).agent.receiver.digests(of: header, to: sink)
        }

        func migrate<T: Sendable>(
            _ header: CopyHeader, to node: NodeID, _ body: @escaping @Sendable (LiveLink) async throws -> T
        ) async throws -> T {
            let (there, back) = (
                AsyncThrowingStream<LivePart, any Error>.makeStream(),
                AsyncThrowingStream<LivePart, any Error>.makeStream()
            )
            let receiver = try cluster.host(node).agent.receiver
            let target = Task {
                let link = LiveLink(
                    send: { back.continuation.yield($0) }, next: { try await there.stream.first { _ in true } })
                do {
                    try await receiver.takeOver(header, from: local, over: link)
                    back.continuation.finish()
                } catch { back.continuation.finish(throwing: error) }
            }
            defer { there.continuation.finish() }
            let result = try await body(
                LiveLink(send: { there.continuation.yield($0) }, next: { try await back.stream.first { _ in true } }))
            there.continuation.finish()
            await target.value
            return result
        }
    }

    static let now: @Sendable () -> Timestamp = { Timestamp(milliseconds: Int64(Date().timeIntervalSince1970 * 1000)) }
    static let ids = IdentifierSource(time: now)

    let directory = "/tmp/cvy-data-\(UInt64.random(in: .min ... .max))"
    let (a, b, c): (Host, Host, Host)
    private let identity: NodeIdentity
    private let current: Mutex<Repositories>

    var hosts: [Host] { [a, b, c] }
    var repositories: Repositories { current.withLock(\.self) }

    private init() async throws {
        (a, b, c) = (Host("a", in: directory), Host("b", in: directory), Host("c", in: directory))
        let (ca, key) = (try CertificateAuthority(name: "test", now: Date()), PEM.newKey())
        let certificate = try ca.issue(publicKey: PEM.publicKey(of: key), dnsName: "test", now: Date(), lifetime: 3600)
        identity = NodeIdentity(
            cluster: "test", address: try NodeAddress(text: "127.0.0.1"), ca: try ca.keyPair().certificate, key: key,
            certificate: { certificate }, isVoter: false, store: nil)
        current = Mutex(try await Repositories.open(MemoryStore(), ids: Self.ids, now: Self.now))
    }

    /// Node a has the kernel and the image `base`.
    static func with(
        faults: FaultPoints = FaultPoints(), _ body: @escaping @Sendable (AgentCluster) async throws -> Void
    )
        async throws
    {
        let cluster = try await AgentCluster()
        do {
            try await withDeadline(.seconds(400), "the test") {
                try await cluster.repositories.nodes.formCluster(id: "test")
                for host in cluster.hosts { try await cluster.start(host, faults: faults) }
                try await cluster.addKernel("base", on: cluster.a)
                try await cluster.addImage("base", on: cluster.a)
                try await body(cluster)
            }
        } catch { Issue.record(error) }
        for host in cluster.hosts { try await cluster.stop(host) }
        try removeTree(cluster.directory)
    }

    func host(_ id: NodeID?) throws -> Host { try #require(hosts.first { $0.id == id }) }

    private func pool(_ local: NodeID) throws -> PeerPool {
        try PeerPool(identity, local: local, nodes: repositories.nodes)
    }

    /// What the services of node a stand on. Its pool is never asked to connect.
    var context: ServiceContext {
        get throws {
            let settings = ServerSettings(
                socket: "\(directory)/sock", node: a.id,
                version: DaemonVersion(version: "1.2.3", commit: nil, instance: "0badcafe", root: directory),
                limits: MachineLimits(cpus: 4, memory: .gibibytes(8)), catalogs: [])
            return ServiceContext(
                repositories: repositories, gateway: FakeGateway(), settings: settings, ids: Self.ids,
                storeConditions: { [] }, controls: DaemonControls(), cluster: nil, peers: try pool(a.id))
        }
    }

    func start(_ host: Host, faults: FaultPoints = FaultPoints()) async throws {
        try makeFolder(host.root)
        if !fileExists("\(host.root)/tools") { try writeFileAtomically("\(host.root)/tools", []) }
        let own = try await Repositories.open(repositories.store, ids: Self.ids, now: Self.now)
        var node = Node.simulated(host.name, id: host.id, cpus: 64, memory: .gibibytes(64))
        node.status.address = identity.address
        try await own.nodes.claim(host.name, for: host.id)
        try await own.nodes.register(node)
        let (simulated, artifacts, epoch) = (host.simulated, host.artifacts, ContinuousClock.now)
        var settings = NodeSettings()
        settings.backoff = Backoff(first: .milliseconds(5), ceiling: .milliseconds(40))
        var adapters = MachineHost(
            node: host.id, instance: InstanceID(random: 1), layout: host.layout, repositories: own,
            drivers: [SimulatedDriver(simulated)], supervisor: simulated, memories: SimulatedMemories(simulated),
            images: artifacts, kernels: artifacts, disks: artifacts.base,
            volumes: SimulatedVolumes(simulated, folder: "\(host.root)/volumes"), folders: SimulatedFolders(simulated),
            guests: SimulatedConnector(simulated),
            clock: NodeClock(now: Self.now, uptime: { .now - epoch }, sleep: { try await Task.sleep(for: $0) }),
            faults: faults, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }, settings: settings,
            bootID: simulated.bootID,
            makeHostKey: { SSHKeyPair(seed: Array(0..<32), publicKey: Array(32..<64), check: 1, comment: "") })
        (adapters.peers, adapters.fetcher) = (Peers(cluster: self, local: host.id), artifacts)
        let agent = NodeAgent(adapters)
        host.running.withLock { $0 = (agent, Task { try await agent.run() }) }
        _ = try await own.store.transact(Transaction(success: [.put("presence/\(host.id)", Array(host.name.utf8))]))
    }

    /// Ends a node's agent, and leaves its VMs running.
    func stop(_ host: Host) async throws {
        let task = host.running.withLock { running in
            defer { running = nil }
            return running?.task
        }
        task?.cancel()
        _ = await task?.result
        _ = try await repositories.store.transact(Transaction(success: [.delete("presence/\(host.id)")]))
    }

    func backup() async throws -> [UInt8] {
        var bytes: [UInt8] = []
        try await StoreSnapshot(of: repositories.store).encoded { bytes += $0 }
        return bytes
    }

    /// Stops all agents, restores a backup, and starts those of some nodes.
    func restore(_ backup: [UInt8], starting started: [Host]? = nil) async throws {
        for host in hosts { try await stop(host) }
        let store = repositories.store
        var summary = BackupSummary()
        try summary.take(backup)
        let restore = try await StoreRestore(of: summary, into: store, by: (started ?? hosts).first?.id)
        var decoder = BackupDecoder()
        try await restore.begin()
        try await restore.write(try decoder.take(backup).filter { !"\($0.key)".hasPrefix("presence/") })
        try await StoreRestore.publish(
            store, as: "\(Self.ids.next(Node.self))", of: try #require(summary.header),
            replacing: try await store.incarnation(), ids: Self.ids, now: Self.now)
        let restored = try await Repositories.open(store, ids: Self.ids, now: Self.now)
        current.withLock { $0 = restored }
        for host in started ?? hosts { try await start(host) }
        guard started == nil else { return }
        let incarnation = try await store.incarnation()
        for host in hosts {
            try await until { try readText("\(host.layout.inventory)/state.json").contains(incarnation) }
        }
    }
}
