internal import CoveyModel
internal import CoveyRepositories
internal import Testing

@Suite("Snapshots", .timeLimit(.minutes(1)))
struct SnapshotsTests {
    private func machine(_ fixture: Fixture, _ phase: MachinePhase = .running) async throws -> MachineID {
        let id = try await fixture.create("web").metadata.id
        try await fixture.machines.updateStatus(id) { status in
            status.phase = phase
            status.driver = .qemu
            status.runGeneration = 1
            status.node = fixture.node
        }
        return id
    }

    @Test(
        "one is asked for in one transaction that wakes the node up, with a name that is free; a repeat is told the same"
    )
    func asked() async throws {
        let fixture = try await Fixture()
        let id = try await machine(fixture)
        let snapshots = fixture.repositories.snapshots
        let before = try await fixture.store.currentRevision()
        let made = try await snapshots.create(of: id, name: nil, drivers: [.qemu], requestID: "r")
        #expect(try await fixture.store.currentRevision() == before.next)
        #expect(made.snapshot.metadata.name == "web-1" && made.snapshot.spec.machine.machine == id)
        #expect(made.operation.spec.kind == .snapshotMachine && made.operation.spec.targetID == "\(id)")
        let seen = try #require(try await fixture.machines.list(node: fixture.node).items.first)
        #expect(seen.pendingFork == ForkRequest(snapshot: made.snapshot.metadata.id))
        #expect(made.snapshot.spec.content.origin?.template == made.snapshot.metadata.id.template)
        let again = try await snapshots.create(of: id, name: nil, drivers: [.qemu], requestID: "r")
        #expect(again.snapshot.metadata.id == made.snapshot.metadata.id)
        #expect(
            await code { _ = try await snapshots.create(of: id, name: "b", drivers: [.qemu], requestID: "s") }
                == .conflict)

        // The next one is its child, and gets the next number.
        try await fixture.machines.updateStatus(id) { status in
            status.forked = ForkOutcome(template: made.snapshot.metadata.id.template)
            status.lastSnapshot = made.snapshot.metadata.id
        }
        #expect(
            await code { _ = try await snapshots.create(of: id, name: "web-1", drivers: [.qemu], requestID: "t") }
                == .conflict)
        let child = try await snapshots.create(of: id, name: nil, drivers: [.qemu], requestID: "u").snapshot
        #expect(child.metadata.name == "web-2" && child.spec.parent == made.snapshot.metadata.id)
    }

    @Test("one of a machine that is still starting waits for its memory, and leaves that start as it was asked for")
    func starting() async throws {
        let fixture = try await Fixture()
        let id = try await machine(fixture, .starting)
        _ = try await fixture.machines.updateSpec(id) { $0.startsCold = true }
        let made = try await fixture.repositories.snapshots.create(
            of: id, name: nil, drivers: [.qemu], requestID: "r")
        #expect(made.snapshot.spec.wantsMemory)
        #expect(try await fixture.machines.get(id).spec.startsCold)
    }

    @Test("what cannot be snapshotted is refused before anything is written")
    func refused() async throws {
        let fixture = try await Fixture()
        let id = try await machine(fixture, .pending)
        let snapshots = fixture.repositories.snapshots
        let before = try await fixture.store.currentRevision()
        for (phase, drivers, expected) in [
            (MachinePhase.stopping, [DriverName.qemu], ErrorCode.conflict), (.paused, [.qemu], .conflict),
            (.running, [], .unsupported),
        ] {
            try await fixture.machines.updateStatus(id) { $0.phase = phase }
            #expect(
                await code {
                    _ = try await snapshots.create(of: id, name: nil, drivers: drivers, requestID: "\(phase)")
                }
                    == expected)
        }
        try await fixture.machines.updateStatus(id) { status in
            status.phase = .stopped
            status.runGeneration = 0
        }
        #expect(
            await code { _ = try await snapshots.create(of: id, name: nil, drivers: [.qemu], requestID: "r") }
                == .conflict)
        #expect(try await snapshots.list().items.isEmpty)
        #expect(try await fixture.machines.get(id).spec.fork == nil)
        #expect(before < (try await fixture.store.currentRevision()))
    }

    @Test("a machine is put back while it stands still, as often as somebody asks")
    func restored() async throws {
        let fixture = try await Fixture()
        let id = try await machine(fixture)
        let snapshots = fixture.repositories.snapshots
        let snapshot = try await snapshots.create(of: id, name: "one", drivers: [.qemu], requestID: "r").snapshot
        let template = snapshot.metadata.id.template
        func restore(_ request: String) async -> ErrorCode? {
            await code { _ = try await snapshots.restore(snapshot.metadata.id, requestID: request) }
        }
        #expect(await restore("a") == .conflict, "it is not there yet")
        try await snapshots.updateStatus(snapshot.metadata.id) { $0.state = .ready }
        try await fixture.machines.updateStatus(id) { $0.forked = ForkOutcome(template: template) }
        #expect(await restore("b") == .conflict, "the machine runs")
        for request in ["c", "d"] {
            _ = try await fixture.machines.updateSpec(id) { $0.wanted = .stopped }
            try await fixture.machines.updateStatus(id) { $0.phase = .stopped }
            #expect(await restore(request) == nil)
            let machine = try await fixture.machines.get(id)
            #expect(machine.beginsAsCopy && machine.spec.wanted == .running)
            #expect(machine.spec.startRequest > machine.status.observedStart)
            try await fixture.machines.updateStatus(id) { $0.beganWith = template }
        }
        try await fixture.machines.remove(id)
        #expect(await restore("e") == .notFound)
    }

    @Test("of many that ask a pool at once each gets a machine of its own, as long as some wait")
    func pools() async throws {
        let fixture = try await Fixture()
        let id = try await machine(fixture)
        let snapshots = fixture.repositories.snapshots
        let snapshot = try await snapshots.create(of: id, name: "one", drivers: [.qemu], requestID: "r").snapshot
        let spec = try PoolSpec(snapshot: snapshot.metadata.id, snapshotName: "one", size: 3)
        let pools = fixture.repositories.pools
        #expect(
            await code { _ = try await pools.create(.standard, name: "ci", spec: spec, requestID: "p") } == .conflict)
        try await snapshots.updateStatus(snapshot.metadata.id) { $0.state = .ready }
        let pool = try await pools.create(.standard, name: "ci", spec: spec, requestID: "p")
        for number in 0..<3 {
            var content = MachineSpec(image: "debian", wanted: .paused)
            content.pool = pool.metadata.id
            let made = try await fixture.machines.create(
                .standard, name: "wait-\(number)", spec: content, node: fixture.node, ttl: .seconds(30),
                requestID: "w\(number)")
            try await fixture.machines.updateStatus(made.machine.metadata.id) { $0.phase = .paused }
            let changes: [@Sendable (inout VirtualMachine) -> Void] = [
                { $0.spec.environment["TOKEN"] = "mine" }, { $0.metadata.labels["covey.stack"] = "shop" },
            ]
            for change in changes {
                let refusal = await code {
                    _ = try await fixture.machines.change(
                        made.machine.metadata.id, requestID: "c\(number)", parameters: "", change: change)
                }
                #expect(refusal == .conflict)
            }
        }
        let names = try await withThrowingTaskGroup(of: String?.self) { group in
            for number in 0..<5 {
                group.addTask {
                    try await pools.take(
                        pool, as: "got-\(number)", PoolClaim(removeWhenStopped: true), requestID: "t\(number)")?
                        .machine.metadata.name
                }
            }
            return try await group.reduce(into: [String?]()) { $0.append($1) }
        }
        #expect(names.count { $0 != nil } == 3 && names.count { $0 == nil } == 2)
        for name in names.compactMap({ $0 }) {
            let machine = try await fixture.machines.get(.standard, name)
            #expect(machine.spec.pool == nil && machine.spec.wanted == .running && machine.spec.removeWhenStopped)
            #expect(machine.spec.expiresAt == nil)
            let again = try await pools.take(
                pool, as: name, PoolClaim(removeWhenStopped: true), requestID: "t\(name.dropFirst(4))")
            #expect(again?.machine.metadata.id == machine.metadata.id)
        }
        #expect(
            await code { _ = try await pools.take(pool, as: "web", requestID: "x") }
                == .conflict)
    }
}
