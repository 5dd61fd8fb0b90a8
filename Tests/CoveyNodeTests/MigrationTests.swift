import CoveyModel
import CoveyRepositories
import CoveyStorage
import CoveySystem
import CoveyTesting
import CoveyVMM
import Synchronization
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct MigrationTests {
    @Test("a VM moves with its disk, volume and memory, leaves only trash, and moves back cold")
    func thereAndBack() async throws {
        try await Pair.with { pair in
            #expect(try await pair.a.wait(pair.migrate(to: pair.b)).status.state == .succeeded)
            try await pair.expectIntact(on: pair.b)
            try await pair.a.eventually("the source is clean") {
                try listFolder("\(pair.a.folder)/volumes") == [".trash"] && !fileExists(pair.a.layout.folder(pair.id))
            }
            #expect(try await pair.a.wait(pair.migrate(to: pair.a, .cold)).status.state == .succeeded)
            try await pair.expectIntact(on: pair.a, boots: 2)
            for rig in [pair.a, pair.b] { #expect(try listFolder(rig.layout.copies) == []) }
        }
    }

    @Test(
        "after a crash at any step exactly one intact VM runs",
        arguments: [
            "migrate.prepared", "suspend.written", "suspend.recorded", "migrate.stopped", "migrate.sent",
            "migrate.rebound",
            "arrival.begun", "arrival.linked",
        ])
    func crash(at point: String) async throws {
        let (died, death) = AsyncStream<Void>.makeStream()
        let faults = FaultPoints { reached in
            guard reached == point else { return }
            death.finish()
            throw FaultInjected(point: point)
        }
        try await Pair.with(faults: faults) { pair in
            let operation = try await pair.migrate(to: pair.b)
            try await died.end()
            try await pair.restartAgents()
            #expect(try await pair.a.wait(operation).status.state == .succeeded)
            try await pair.expectIntact(on: pair.b)
        }
    }

    @Test("if the save or the target fails, the VM continues where it was", arguments: ["save", "copy.staged"])
    func failure(at point: String) async throws {
        try await Pair.with(faults: FaultPoints { if $0 == point { throw FaultInjected(point: point) } }) { pair in
            pair.a.host.fail(point, with: CoveyError(.exhausted, "no space"))
            #expect(try await pair.a.wait(pair.migrate(to: pair.b)).status.state == .failed)
            try await pair.expectIntact(on: pair.a)
            #expect(try listFolder(pair.b.layout.copies) == [])
        }
    }

    @Test("a scheduled snapshot that is due waits for a migration, and does not fail it")
    func scheduledSnapshot() async throws {
        try await Pair.with { pair in
            let schedule = try SnapshotSchedule(every: .seconds(3600), keep: 1)
            let request = MigrationRequest(pair.id, to: pair.b.node, mode: .suspend)
            let operation = try await pair.a.want(pair.id, .migrateMachine) {
                $0.migration = request
                $0.snapshots = schedule
            }
            #expect(try await pair.a.wait(try #require(operation)).status.state == .succeeded)
            try await pair.a.eventually("the snapshot is taken on the new node") {
                try await pair.a.repositories.snapshots.list().items.map(\.status.node) == [pair.b.node]
            }
        }
    }

    @Test("a cancelled migration leaves the VM where it was")
    func cancel() async throws {
        try await Pair.with { pair in
            await pair.a.kill()
            let operation = try await pair.migrate(to: pair.b)
            try await pair.a.repositories.operations.requestCancel(operation.metadata.id)
            try await pair.restartAgents()
            #expect(try await pair.a.wait(operation).status.state == .cancelled)
            try await pair.expectIntact(on: pair.a)
        }
    }

    @Test("files of a VM from before it left are quarantined when it returns")
    func superseded() async throws {
        try await Pair.with { pair in
            try makeFolder(pair.b.layout.folder(pair.id))
            try writeFileAtomically(pair.b.layout.disk(pair.id), Array("older".utf8))
            _ = try await pair.a.wait(pair.migrate(to: pair.b))
            try await pair.expectIntact(on: pair.b)
            let leak = try #require(try await pair.b.current?.leaks().first { $0.name.hasSuffix(".aside-1") })
            #expect(try readText("\(leak.name)/root") == "older")
        }
    }

    @Test("a replica takes changes wholly or not at all, only on its base and from its VM's node, until it is unneeded")
    func replica() async throws {
        try await Pair.with { pair in
            let incoming = try #require(pair.b.current?.copies)
            func send(_ id: String, on base: String?, from node: NodeID, _ parts: [CopyPart]) async throws {
                var rest = parts[...]
                let header = CopyHeader(machine: pair.id, id: id, base: base, imageDigest: "")
                try await incoming.receive(header, from: node) { rest.popFirst() }
            }
            let (a, root) = (pair.a.node, "\(pair.b.layout.copies)/\(pair.id)/root")
            try await send(
                "1", on: nil, from: a, [.file(name: "root", size: 4), .data(offset: 0, [1, 2, 3, 4]), .end])
            let change: [CopyPart] = [
                .file(name: "root", size: 6), .zeros(offset: 1, count: 1), .data(offset: 3, [7, 8]),
            ]
            await #expect(throws: CoveyError.self) { try await send("2", on: "1", from: a, change) }
            await #expect(throws: CoveyError.self) { try await send("2", on: "0", from: a, change + [.end]) }
            await #expect(throws: CoveyError.self) {
                try await send("2", on: "1", from: Rig.ids.next(), change + [.end])
            }
            await #expect(throws: CoveyError.self) {
                try await send("2", on: nil, from: a, [.file(name: "vm/../../x", size: 1), .end])
            }
            #expect(try readFile(root) == [1, 2, 3, 4])
            try await send("2", on: "1", from: a, change + [.end])
            #expect(try readFile(root) == [1, 0, 3, 7, 8, 0])
            let sweep = try #require(pair.b.current).copySweep
            for _ in 0..<2 { try await sweep.run() }
            #expect(fileExists(root), "its VM's node is silent")
            _ = try await pair.a.repositories.store.transact(Transaction(success: [.put("presence/\(a)", [])]))
            try await sweep.run()
            #expect(fileExists(root))
            try await sweep.run()
            #expect(try listFolder(pair.b.layout.copies) == [])
        }
    }

    @Test("an HA VM that keeps failing its health check tries another node, and then stays down and says why")
    func escalation() async throws {
        try await Pair.with { spec in
            spec.placement = Placement()
            spec.placement?.onPartition = .stop
            spec.health = HealthCheck(Probe(.tcp(port: 80)), action: .restart)
        } _: { pair in
            for rig in [pair.a, pair.b] { await rig.kill() }
            func fail(after restarts: Int) async throws {
                for process in pair.a.host.living(pair.id) { pair.a.host.terminate(process.plan.processName) }
                try await pair.a.repositories.machines.updateStatus(pair.id) {
                    ($0.phase, $0.lastEnd, $0.restarts) = (.stopping, .unhealthy, restarts)
                    $0.endedAt = Rig.now()
                }
                try await pair.restartAgents()
            }
            try await fail(after: 5)
            try await pair.expectIntact(on: pair.b, boots: 2)
            for rig in [pair.a, pair.b] { await rig.kill() }
            try await fail(after: 10)
            let last = try await pair.a.wait(pair.id, "it gives up") { $0?.status.condition(.gaveUp) != nil }
            #expect(last?.status.phase == .failed && last?.status.node == pair.b.node)
        }
    }

    @Test("a node under pressure, whose starts fail or that flaps takes no VMs until it recovers")
    func health() {
        var health = NodeHealth()
        func reason(at seconds: Int, disk: Int64 = 9000, memory: Int64 = 9000) -> String? {
            health.trouble(disk: .mebibytes(disk), memory: .mebibytes(memory), at: .seconds(seconds))?.reason
        }
        #expect([1500, 900, 1500, 2100].map { reason(at: 0, disk: $0) } == [nil, "DiskPressure", "DiskPressure", nil])
        #expect([60, 130].map { reason(at: 0, memory: $0) } == ["MemoryPressure", nil])
        let broken = Rig.ids.next(VirtualMachine.self)
        for _ in 0..<9 { health.noteFailedStart(of: broken, at: .seconds(1)) }
        #expect(reason(at: 2) == nil)
        for _ in 0..<4 { health.noteFailedStart(of: Rig.ids.next(), at: .seconds(2)) }
        #expect([3, 123].map { reason(at: $0) } == ["StartsFailing", nil])
        health.noteLapse(at: .seconds(200))
        #expect(reason(at: 201) == nil)
        health.noteLapse(at: .seconds(300))
        #expect([301, 421].map { reason(at: $0) } == ["Flapping", nil])
    }

    @Test(
        "two fencings make a node flap, and two restores do not",
        arguments: [(["x/1", "x/2", "x/3"], true), (["x/1", "y/1", "z/1"], false), (["x/1", "x/2", "y/1"], false)])
    func epochs(_ epochs: [String], flaps: Bool) {
        var (health, last) = (NodeHealth(), NodeHealth.LastEpoch?.none)
        for epoch in epochs { last = health.noteEpoch(epoch, after: last, sinceBoot: .seconds(9), at: .seconds(1)) }
        #expect((health.trouble(disk: .gibibytes(9), memory: nil, at: .seconds(2)) != nil) == flaps)
    }
}
