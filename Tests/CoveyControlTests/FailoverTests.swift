import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveyTesting
import Logging
import Testing

/// A store whose nodes have sent a heartbeat and run nothing, and a failover controller on node 1.
private struct Fixture {
    static let now: @Sendable () -> Timestamp = { Timestamp(milliseconds: 1_000_000) }
    let store = MemoryStore()
    let clock = ManualClock()
    let repositories: Repositories
    var controller: FailoverController

    init(nodes: Int = 3) async throws {
        repositories = try await Repositories.open(store, ids: IdentifierSource(time: Self.now), now: Self.now)
        controller = Self.controller(repositories, clock)
        try await repositories.nodes.formCluster(id: "test")
        for number in 1...nodes { try await boot(number) }
    }

    static func controller(_ repositories: Repositories, _ clock: ManualClock) -> FailoverController {
        FailoverController(
            repositories, node: nodeID(1), now: now, clock: StoreClock(clock),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
    }

    func boot(_ number: Int, hold: Duration = .zero) async throws {
        var node = Node.simulated("n\(number)", id: nodeID(number), cpus: 4, memory: .gibibytes(64))
        node.status.address = NodeAddress(ip: .v4(IPv4Address(bits: UInt32(number))))
        try await repositories.nodes.register(node)
        _ = try await repositories.fencing.beat(
            nodeID(number), declaring: FenceTerms(timeout: .seconds(12), hold: hold))
        _ = try await store.transact(Transaction(success: [.put("presence/\(nodeID(number))", [])]))
    }

    func silence(_ numbers: Int...) async throws {
        _ = try await store.transact(Transaction(success: numbers.map { .delete("presence/\(nodeID($0))") }))
    }

    /// A running VM; `isFenced` says whether its node has put it under the guard's deadline.
    @discardableResult
    func run(
        _ name: String, on node: Int, isFenced: Bool = true, image: ImageID? = nil,
        _ change: (inout Placement) -> Void = { _ in }
    ) async throws -> MachineID {
        var (spec, placement) = (MachineSpec(image: "busybox"), Placement())
        placement.onPartition = .stop
        change(&placement)
        (spec.placement, spec.imageID) = (placement, image)
        let id = try await repositories.machines.create(
            .standard, name: name, spec: spec, node: nodeID(node), requestID: name
        ).machine.metadata.id
        _ = try await repositories.runs.begin(id)
        try await repositories.machines.updateStatus(id) { status in
            status.phase = .running
            guard isFenced else { return }
            status.conditions.set(
                Condition(type: .fenced, state: .yes, reason: "", message: "", since: Self.now()))
        }
        return id
    }

    /// Lets the controller act once a second.
    mutating func pass(seconds: Int) async throws {
        for _ in 0..<seconds {
            try await controller.pass()
            clock.advance(by: .seconds(1))
        }
    }

    func node(of id: MachineID) async throws -> Int? {
        try await repositories.machines.get(id).status.node.map { Int($0.low) }
    }
}

@Suite(.timeLimit(.minutes(10))) struct FailoverTests {
    @Test("only guarded HA VMs move, only after the wait, and their old node can write nothing")
    func moves() async throws {
        var fixture = try await Fixture()
        let ha = try await fixture.run("ha", on: 3)
        let kept = try await fixture.run("kept", on: 3) { $0.onPartition = nil }
        let unguarded = try await fixture.run("unguarded", on: 3, isFenced: false)
        let writer = fixture.repositories.machines.writer(for: kept, on: nodeID(3))
        try await fixture.silence(3)
        try await fixture.pass(seconds: 15)
        #expect(try await fixture.node(of: ha) == 3)
        #expect(try await fixture.repositories.fencing.beat(nodeID(3)) == nil)
        await #expect(throws: MachineRebound.self) { try await writer.updateStatus { $0.pid = 1 } }
        try await fixture.pass(seconds: 2)
        let moved = try await fixture.repositories.machines.get(ha).status
        #expect(moved.node != nodeID(3) && moved.phase == .pending && moved.move?.hasCopy == false)
        #expect(try await fixture.node(of: kept) == 3)
        #expect(try await fixture.node(of: unguarded) == 3)
        #expect(try await fixture.repositories.runs.begin(ha).run.generation == 2)
        let events = try await fixture.repositories.events.list(.standard).items.map(\.message)
        #expect(events.contains { $0.contains("failed over from node n3") && $0.contains("its image") })
    }

    @Test("a new controller waits again, and a node that returns keeps its VMs")
    func successor() async throws {
        var fixture = try await Fixture()
        let ha = try await fixture.run("ha", on: 3)
        try await fixture.silence(3)
        try await fixture.pass(seconds: 14)
        fixture.controller = Fixture.controller(fixture.repositories, fixture.clock)
        try await fixture.pass(seconds: 14)
        let (machine, mark) = (
            try await fixture.repositories.machines.get(ha),
            try #require(try await fixture.repositories.fencing.marks().first)
        )
        try await fixture.boot(3)
        #expect(try await !fixture.repositories.moves.failOver(machine, to: nodeID(1), after: mark.value))
        try await fixture.pass(seconds: 30)
        #expect(try await fixture.node(of: ha) == 3)
    }

    @Test("a hold delays the fencing, and so does the silence of most nodes")
    func patience() async throws {
        var held = try await Fixture()
        try await held.boot(3, hold: .seconds(120))
        try await held.run("ha", on: 3)
        try await held.silence(3)
        try await held.pass(seconds: 125)
        #expect(try await held.repositories.fencing.marks().isEmpty)
        try await held.pass(seconds: 5)
        #expect(try await held.repositories.fencing.marks().count == 1)

        var braked = try await Fixture(nodes: 4)
        for node in 2...4 { try await braked.run("vm\(node)", on: node) }
        try await braked.silence(2, 3, 4)
        try await braked.pass(seconds: 299)
        #expect(try await braked.repositories.fencing.marks().isEmpty)
        try await braked.pass(seconds: 15)
        #expect(try await braked.repositories.fencing.marks().count == 3)
    }

    @Test("a VM whose image is only on its lost node waits for that node")
    func soleCopy() async throws {
        var fixture = try await Fixture()
        let image = try await fixture.repositories.images.create(
            .standard, name: "own",
            spec: ImageSpec(source: .upload(name: "own.tar", token: "t", choices: ImageChoices())), node: nodeID(3),
            requestID: "image"
        ).0.metadata.id
        try await fixture.repositories.images.updateStatus(image) { $0.node = nodeID(3) }
        let (alone, copied) = (
            try await fixture.run("alone", on: 3, image: image), try await fixture.run("copied", on: 3, image: image)
        )
        try await fixture.repositories.machines.updateStatus(copied) { $0.standby = nodeID(2) }
        try await fixture.silence(3)
        try await fixture.pass(seconds: 20)
        #expect(try await fixture.node(of: copied) != 3)
        let status = try await fixture.repositories.machines.get(alone).status
        #expect(status.node == nodeID(3) && status.conditions.contains { $0.message.hasSuffix("have its image") })
    }

    @Test("a feature is off while any node lacks it, silent or not; once it is on, such a node cannot join")
    func rollingUpgrade() async throws {
        let fixture = try await Fixture()
        let nodes = fixture.repositories.nodes
        let old = try await nodes.updateStatus(nodeID(3)) { $0.features = ["migration"] }
        try await fixture.silence(3)
        try await nodes.require(.migration)
        let error = await #expect(throws: CoveyError.self) { try await nodes.require(.failover) }
        #expect(error?.code == .unsupported && error?.message.hasSuffix("not upgraded: n3") == true)
        try ClusterFeature.admit(old, to: try await nodes.list().items)

        try await fixture.boot(3)
        try await nodes.require(.failover)
        let members = try await nodes.list().items
        let refusal = #expect(throws: CoveyError.self) { try ClusterFeature.admit(old, to: members) }
        #expect(refusal?.message.contains(": ca-rotation, failover, live-migration, quotas, ") == true)
    }

    @Test("a VM waits for its node if a failover would lose planned writes or too many, until an operator confirms")
    func losses() async throws {
        var fixture = try await Fixture()
        let machines = fixture.repositories.machines
        try await fixture.repositories.nodes.update(nodeID(3)) { $0.spec.overcommit = Overcommit(cpu: 2, memory: 1) }
        func add(_ name: String, age: Int64, afterRun: Int64? = nil, isHeld: Bool = false) async throws -> MachineID {
            let id = try await fixture.run(name, on: 3) { placement in
                guard name != "image" else { return }
                (placement.replicateMilliseconds, placement.maxReplicaAgeMilliseconds) = (1000, 300_000)
            }
            if isHeld { _ = try await machines.updateSpec(id) { $0.hold = HostHold(boot: "b", grace: .zero) } }
            try await machines.updateStatus(id) { status in
                if isHeld { (status.phase, status.endedAt) = (.stopped, Timestamp(milliseconds: 820_000)) }
                guard name != "image" else { return }
                status.replica = ReplicaStatus(
                    node: nodeID(name == "held" ? 1 : 2), takenAt: Timestamp(milliseconds: 1_000_000 - age * 1000),
                    volumes: [], transferred: ByteCount(1), afterRun: afterRun)
            }
            return id
        }
        let moving = [try await add("recent", age: 299), try await add("final", age: 900, afterRun: 1, isHeld: true)]
        let waiting = [
            (try await add("old", age: 301), "more than 5m old"),
            (try await add("held", age: 198, isHeld: true), "from before it was stopped"),
            (try await add("image", age: 0, isHeld: true), "the only copy of its disk"),
        ]
        try await fixture.silence(3)
        try await fixture.pass(seconds: 20)
        for id in moving { #expect(try await fixture.node(of: id) == 2) }
        for (id, reason) in waiting {
            let machine = try await machines.get(id)
            #expect(machine.status.node == nodeID(3) && machine.whyUnprotected?.contains(reason) == true)
        }
        #expect(try await fixture.repositories.fencing.fence(fixture.repositories.nodes.get(nodeID(3)), terms: nil))
        try await fixture.pass(seconds: 1)
        for (id, _) in waiting { #expect(try await fixture.node(of: id) != 3) }
        let events = try await fixture.repositories.events.list(.standard).items.map(\.message)
        // The three minutes for which the held VM was down are no loss.
        for loss in ["no writes are lost", "up to 19s of writes are lost"] {
            #expect(events.contains { $0.hasSuffix(loss) }, "\(events)")
        }
    }

    @Test("by default a VM waits if its node has seen it outrun its replica, and not because the cluster was down")
    func defaultAge() async throws {
        var fixture = try await Fixture()
        let machines = fixture.repositories.machines
        try await fixture.repositories.nodes.update(nodeID(3)) { $0.spec.overcommit = Overcommit(cpu: 2, memory: 1) }
        // Each replica is 15 minutes old. `seen` is how long after it the VM's node last looked at the VM.
        func add(_ name: String, seen: Int64, afterRun: Int64? = nil) async throws -> MachineID {
            let id = try await fixture.run(name, on: 3) { $0.replicateMilliseconds = 60_000 }
            var machine = try await machines.get(id)
            machine.status.replica = ReplicaStatus(
                node: nodeID(2), takenAt: Timestamp(milliseconds: 100_000), volumes: [], transferred: ByteCount(1),
                afterRun: afterRun)
            machine.reviewReplicaAge(at: Timestamp(milliseconds: 100_000 + seen * 1000))
            try await machines.updateStatus(id) { [status = machine.status] in $0 = status }
            return id
        }
        let moving = [try await add("outage", seen: 420), try await add("asleep", seen: 900, afterRun: 1)]
        let behind = try await add("behind", seen: 421)
        let now = Timestamp(milliseconds: 1_000_000)
        #expect(
            try await machines.get(moving[0]).failoverObstacle(at: now, hold: .seconds(600))
                == .tooOld(limit: .seconds(420)))
        try await fixture.silence(3)
        try await fixture.pass(seconds: 20)
        for id in moving { #expect(try await fixture.node(of: id) == 2) }
        #expect(try await fixture.node(of: behind) == 3)
        let reason = try #require(try await machines.get(behind).failoverBlock).message
        #expect(reason.contains("more than 7m old") && reason.contains("up to 15m1s of writes are lost"), "\(reason)")
    }

    @Test("a replicated VM goes to its replica's node; without a replica, or against a required rule, it waits")
    func constraints() async throws {
        var fixture = try await Fixture()
        let replicated = try await fixture.run("replicated", on: 3) { $0.replicateMilliseconds = 1000 }
        let early = try await fixture.run("early", on: 3) { $0.replicateMilliseconds = 1000 }
        var spread: [MachineID] = []
        for node in 1...3 {
            spread.append(
                try await fixture.run("web\(node)", on: node) { $0.spread = [GroupRule("web", required: true)] })
        }
        try await fixture.repositories.machines.updateStatus(replicated) {
            $0.replica = ReplicaStatus(
                node: nodeID(2), takenAt: Timestamp(milliseconds: 958_500), volumes: [], transferred: ByteCount(1))
        }
        try await fixture.silence(3)
        try await fixture.pass(seconds: 20)
        #expect(try await fixture.node(of: replicated) == 2)
        let events = try await fixture.repositories.events.list(.standard).items.map(\.message)
        #expect(events.contains { $0.contains("up to 42s of writes are lost") })
        for (id, reason) in [(early, "no complete replica"), (spread[2], "it has a VM of group web")] {
            let status = try await fixture.repositories.machines.get(id).status
            #expect(status.node == nodeID(3) && status.conditions.contains { $0.message.contains(reason) })
        }
    }
}
