import CoveyControl
import CoveyModel
import CoveyPKI
import CoveyRepositories
import CoveyTesting
import FoundationEssentials
import Logging
import Synchronization
import Testing

@testable import CoveyServer

/// The server of node a in a cluster of a and b. The test does the work of both node agents.
private struct Fixture: Sendable {
    private final class Reports: Sendable { let all = Mutex<[MachineShutdown]>([]) }

    static let now = Timestamp(milliseconds: 1_700_000_000_000)
    let store = MemoryStore()
    let context: ServiceContext
    let a = NodeID(high: 1, low: 1)
    let b = NodeID(high: 1, low: 2)
    var repositories: Repositories { context.repositories }

    init() async throws {
        let ids = IdentifierSource(time: { Self.now })
        let repositories = try await Repositories.open(store, ids: ids, now: { Self.now })
        try await repositories.nodes.formCluster(id: "test")
        let address = NodeAddress(ip: .v4(IPv4Address(bits: 0x7F00_0001)))
        for (id, name) in [(a, "a"), (b, "b")] {
            var node = Node.simulated(name, id: id)
            (node.status.address, node.status.bootID) = (address, "boot")
            try await repositories.nodes.register(node)
            _ = try await store.transact(Transaction(success: [.put("presence/\(id)", [])]))
        }
        let (ca, key) = (try CertificateAuthority(name: "test", now: Date()), PEM.newKey())
        let certificate = try ca.issue(
            publicKey: PEM.publicKey(of: key), dnsName: NodeIdentity.dnsName(of: a), now: Date(), lifetime: 86400)
        let identity = NodeIdentity(
            cluster: "test", address: address, ca: try ca.keyPair().certificate, key: key, certificate: { certificate },
            isVoter: false, store: nil)
        context = ServiceContext(
            repositories: repositories, gateway: FakeGateway(),
            settings: ServerSettings(
                socket: "/nonexistent", node: a,
                version: DaemonVersion(version: "1", commit: "", instance: "0badcafe", root: ""),
                limits: MachineLimits(cpus: 4, memory: .gibibytes(8))),
            ids: ids, storeConditions: { [] }, controls: DaemonControls(), cluster: nil,
            peers: try PeerPool(identity, local: a, nodes: repositories.nodes))
    }

    /// A running HA VM on a, with a replica on b.
    func add(_ name: String) async throws -> MachineID {
        var spec = MachineSpec(image: "busybox")
        spec.placement = Placement()
        spec.placement?.onPartition = .stop
        spec.placement?.replicateMilliseconds = 60_000
        let id = try await repositories.machines.create(.standard, name: name, spec: spec, node: a, requestID: name)
            .machine.metadata.id
        try await repositories.machines.updateStatus(id) { status in
            status.phase = .running
            status.replica = ReplicaStatus(node: b, takenAt: Self.now, volumes: [], transferred: ByteCount(1))
            status.conditions = [
                Condition(type: .replicated, state: .yes, reason: "Current", message: "", since: Self.now)
            ]
        }
        return id
    }

    func shutDown() async throws -> [MachineShutdown] {
        let reports = Reports()
        try await HostShutdown(context: context).stop(within: .seconds(600)) { end in
            reports.all.withLock { $0.append(end) }
        }
        return reports.all.withLock { $0.sorted { ($0.name, $0.warning ?? "") < ($1.name, $1.warning ?? "") } }
    }

    /// Waits for a change of a VM's spec, and then stops it.
    @discardableResult
    func stop(_ id: MachineID, once holds: (VirtualMachine) -> Bool) async throws -> VirtualMachine {
        for try await _ in repositories.machines.watch() where holds(try await repositories.machines.get(id)) { break }
        return try await repositories.machines.updateStatus(id) { $0.phase = .stopped }
    }
}

@Suite(.timeLimit(.minutes(10))) struct ClusterShutdownTests {
    @Test("a shutdown migrates an HA VM, else waits for its final replica, else says that it waits for the host")
    func outcomes() async throws {
        let fixture = try await Fixture()
        let (machines, b) = (fixture.repositories.machines, fixture.b)
        let (moved, final, stuck) = (
            try await fixture.add("a-moved"), try await fixture.add("b-final"), try await fixture.add("c-stuck")
        )
        async let answer = fixture.shutDown()
        let leaving = try await fixture.stop(moved) { $0.pendingMigration != nil }
        let replicas = fixture.repositories.replicas
        try await replicas.complete(try await replicas.request(moved, from: b, to: fixture.a), of: moved)
        try await fixture.repositories.moves.migrate(leaving, volumes: [], for: #require(leaving.pendingMigration))
        for id in [final, stuck] {
            let request = try #require(try await fixture.stop(id) { $0.pendingMigration != nil }.pendingMigration)
            try await machines.updateStatus(id) {
                $0.migrated = MigrationOutcome(request, error: CoveyError(.failure, "refused"))
            }
            try await fixture.stop(id) { $0.spec.hold != nil }
        }
        try await machines.updateStatus(final) { $0.replica?.afterRun = 0 }
        try await machines.updateStatus(stuck) {
            $0.conditions.set(
                Condition(
                    type: .replicated, state: .no, reason: "exhausted", message: "full", since: Fixture.now))
        }
        let ends = try await answer
        #expect(ends.map(\.node) == ["b", nil, nil, nil] && ends.allSatisfy(\.isDone))
        #expect(ends[1].warning?.hasPrefix("its replica is on this host") == true && ends[1].name == "a-moved")
        #expect(ends.suffix(2).map(\.warning) == [nil, "it will not fail over, and waits for this host: full"])
        let arrived = try await machines.get(moved)
        #expect(arrived.status.node == b && arrived.spec.hold == nil)

        let nodes = fixture.repositories.nodes
        #expect(try await nodes.get(fixture.a).status.conditions.map(\.type) == [ConditionType.schedulable])
        try await HostShutdown(context: fixture.context).cancel { _ in }
        #expect(try await nodes.get(fixture.a).status.conditions == [])
    }

    @Test("during a hold of the cluster a shutdown migrates nothing")
    func held() async throws {
        let fixture = try await Fixture()
        let id = try await fixture.add("db")
        try await fixture.repositories.fencing.hold(for: .seconds(60))
        async let answer = fixture.shutDown()
        #expect(try await fixture.stop(id) { $0.spec.hold != nil }.spec.migration == nil)
        try await fixture.repositories.machines.updateStatus(id) { $0.replica?.afterRun = 0 }
        #expect(try await answer == [MachineShutdown(name: "db", isDone: true, phase: .stopped)])
    }

    @Test("without the store a shutdown has the node stop its VMs")
    func withoutQuorum() async throws {
        let fixture = try await Fixture()
        fixture.store.setFaults { _ in .unavailable }
        #expect(try await fixture.shutDown().map(\.name) == ["local"])
    }

    @Test("a forced removal overrides an outdated replica, and lists the loss")
    func forced() async throws {
        let fixture = try await Fixture()
        let (id, repositories, clock) = (try await fixture.add("db"), fixture.repositories, ManualClock())
        try await repositories.machines.updateStatus(id) { status in
            status.replica?.outdated = true
            status.conditions.set(
                Condition(type: .fenced, state: .yes, reason: "", message: "", since: Fixture.now))
        }
        _ = try await repositories.fencing.beat(fixture.a, declaring: FenceTerms(timeout: .seconds(1), hold: .zero))
        _ = try await fixture.store.transact(Transaction(success: [.delete("presence/\(fixture.a)")]))
        var controller = FailoverController(
            repositories, node: fixture.b, now: { Fixture.now }, clock: StoreClock(clock),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        for _ in 0..<3 {
            try await controller.pass()
            clock.advance(by: .seconds(10))
        }
        #expect(try await repositories.machines.get(id).whyUnprotected?.hasSuffix("accepts the loss") == true)
        let node = try await repositories.nodes.get(fixture.a)
        async let lost = FailoverOverrides(context: fixture.context).evacuate(node)
        repeat {
            try await Task.sleep(for: .milliseconds(50))
            try await controller.pass()
        } while try await repositories.machines.get(id).status.node == fixture.a
        #expect(try await lost.map { $0.hasPrefix("writes of vm db, which starts from its replica") } == [true])
    }

    @Test("a VM is named as unprotected as soon as its replica's node is cordoned or silent")
    func unprotected() async throws {
        let fixture = try await Fixture()
        _ = try await fixture.add("db")
        func warnings() async throws -> [String] { try await fixture.context.unprotectedMachines() }
        #expect(try await warnings() == [])
        try await fixture.repositories.nodes.update(fixture.b) { $0.spec.cordoned = true }
        #expect(try await warnings() == ["vm db is unprotected: node b has its replica, but it is cordoned"])
        _ = try await fixture.store.transact(Transaction(success: [.delete("presence/\(fixture.b)")]))
        #expect(try await warnings() == ["vm db is unprotected: node b has its replica, but it sends no heartbeats"])
    }
}
