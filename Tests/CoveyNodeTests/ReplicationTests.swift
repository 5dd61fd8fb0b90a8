import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Logging
import Synchronization
import Testing

@testable import CoveyNode

extension Pair {
    /// A pair whose VM has its first replica, and is due for the next in an hour.
    fileprivate static func replicated(_ body: @escaping @Sendable (Pair) async throws -> Void) async throws {
        try await with { spec in
            spec.placement = Placement()
            spec.placement?.onPartition = .stop
            spec.placement?.replicateMilliseconds = 3_600_000
        } _: { pair in
            try await pair.wait("it is replicated") { $0.isReplicated }
            try await body(pair)
        }
    }

    fileprivate var copy: String { "\(b.layout.copies)/\(id)" }

    @discardableResult
    fileprivate func wait(
        _ what: String, _ holds: @escaping @Sendable (VirtualMachine) -> Bool
    ) async throws -> VirtualMachine { try #require(try await a.wait(id, what) { $0.map(holds) ?? false }) }

    fileprivate func cordon(_ isCordoned: Bool) async throws {
        try await a.repositories.nodes.update(b.node) { $0.spec.cordoned = isCordoned }
    }

    /// Loses the first node, and fails the VM over.
    fileprivate func failOver() async throws {
        await a.kill()
        for process in a.host.living(id) { a.host.terminate(process.plan.processName) }
        let repositories = a.repositories
        try #require(try await repositories.fencing.fence(repositories.nodes.get(a.node), terms: nil))
        let mark = try #require(try await repositories.fencing.marks()[a.node])
        try #require(try await repositories.moves.failOver(repositories.machines.get(id), to: b.node, after: mark))
        try await wait("it runs there") { $0.status.phase == .running }
    }
}

extension VirtualMachine {
    fileprivate var isReplicated: Bool { status.condition(.replicated)?.state == .yes }
}

@Suite(.timeLimit(.minutes(10))) struct ReplicationTests {
    @Test("a final replica has every write", arguments: ["stop", "suspend", "shutdown"])
    func final(after way: String) async throws {
        try await Pair.replicated { pair in
            try writeFileAtomically(pair.a.layout.disk(pair.id), Array("last".utf8))
            try await pair.a.repositories.machines.writer(for: pair.id, on: pair.a.node).updateSpec { spec in
                guard way != "shutdown" else {
                    spec.hold = HostHold(boot: "boot", grace: .seconds(60))
                    return
                }
                (spec.wanted, spec.suspends) = (.stopped, way == "suspend")
            }
            let stopped = try await pair.wait("it is final") { $0.hasFinalReplica && $0.isReplicated }
            #expect(stopped.status.isDown && stopped.failoverObstacle(at: Rig.now()) == nil)
            #expect(try readText("\(pair.copy)/root") == "last")
            guard way == "shutdown" else { return }
            try await pair.failOver()
            #expect(try readText(pair.b.layout.disk(pair.id)) == "last")
        }
    }

    @Test("a replica from before a stop blocks a failover, also in the next run, until a round succeeds")
    func outdated() async throws {
        try await Pair.replicated { pair in
            try await pair.cordon(true)
            try await pair.wait("the cordon is noticed") { !$0.isReplicated }
            _ = try await pair.a.wait(#require(await pair.a.want(pair.id, .stopMachine) { $0.wanted = .stopped }))
            _ = try await pair.a.wait(#require(await pair.a.want(pair.id, .startMachine) { $0.wantStart(cold: false) }))
            #expect(try await pair.a.repositories.machines.get(pair.id).failoverObstacle(at: Rig.now()) == .outdated)
            try await pair.cordon(false)
            #expect(try await pair.wait("it is replicated") { $0.isReplicated }.failoverObstacle(at: Rig.now()) == nil)
        }
    }

    @Test("a copy into a stopped VM outdates its replica before it writes, and is replicated afterwards")
    func copy() async throws {
        try await Pair.replicated { pair in
            try await pair.a.want(pair.id, .stopMachine) { $0.wanted = .stopped }
            try await pair.wait("it is final") { $0.hasFinalReplica }
            let hadGuest = try await #require(pair.a.current).copyGuests.withSession(of: pair.id) { _ in
                let machine = try await pair.a.repositories.machines.get(pair.id)
                #expect(machine.failoverObstacle(at: Rig.now()) == .outdated)
                try writeFileAtomically(pair.a.layout.disk(pair.id), Array("copied".utf8))
            }
            try await pair.wait("it is final again") { $0.hasFinalReplica }
            #expect(try hadGuest && readText("\(pair.copy)/root") == "copied")
        }
    }

    @Test("a replica that has lost a file, or lacks a new volume, is sent again at once")
    func unusable() async throws {
        try await Pair.replicated { pair in
            let first = try await pair.a.repositories.machines.get(pair.id).replica?.copy
            try removeFile("\(pair.copy)/volume-\(pair.volume)")
            try await pair.a.repositories.nodes.update(pair.b.node) { $0.metadata.labels["rack"] = "1" }
            try await pair.wait("it is replaced") { $0.isReplicated && $0.replica != nil && $0.replica?.copy != first }
            #expect(fileExists("\(pair.copy)/volume-\(pair.volume)"))

            let volumes = pair.a.repositories.volumes
            let made = try await volumes.create(
                .standard, name: "more", spec: VolumeSpec(size: .mebibytes(1)), node: pair.a.node, requestID: "more")
            _ = try await pair.a.wait(made.operation)
            let more = made.volume.metadata.id
            _ = try await volumes.attach(more, to: pair.id, as: VolumeMount(volume: "more", path: "/more"))
            try await pair.wait("it has both") { $0.isReplicated && $0.replica?.volumes == [pair.volume, more] }
            #expect(fileExists("\(pair.copy)/volume-\(more)"))
        }
    }

    @Test("a replica with a truncated disk or manifest is sent again", arguments: [true, false])
    func truncated(isManifest: Bool) async throws {
        try await Pair.replicated { pair in
            let first = try await pair.a.repositories.machines.get(pair.id).replica?.copy
            let file = "\(pair.copy)/\(isManifest ? "copy.json" : CopyName.volume(pair.volume))"
            try writeFileAtomically(file, Array(try readFile(file).prefix(10)))
            try await pair.a.repositories.nodes.update(pair.b.node) { $0.metadata.labels["rack"] = "1" }
            try await pair.wait("it is replaced") { $0.isReplicated && $0.replica != nil && $0.replica?.copy != first }
            #expect(try FileFacts(file).size > 10)
        }
    }

    @Test("after a restart of the daemon only the blocks that differ are sent, also those that are damaged or zeroed")
    func firstRound() async throws {
        try await Pair.replicated { pair in
            let volume = "\(pair.a.folder)/volumes/\(pair.volume)"
            let replica = "\(pair.copy)/\(CopyName.volume(pair.volume))"
            func write(_ byte: UInt8, block: Int64, to path: String) throws {
                let file = try openFile(path, .writeOnly)
                try SparseFile.write([UInt8](repeating: byte, count: 4096), to: file.raw, at: block * (256 << 10))
            }
            func round() async throws -> ByteCount? {
                let last = try await pair.a.repositories.machines.get(pair.id).replica?.copy
                try await pair.restartAgents()
                let machine = try await pair.wait("it has a new replica") {
                    $0.replica != nil && $0.replica?.copy != last
                }
                #expect(try readFile(replica, limit: 2 << 20) == readFile(volume, limit: 2 << 20))
                return machine.replica?.transferred
            }
            for block: Int64 in 1...3 { try write(7, block: block, to: volume) }
            #expect(try #require(try await round()) >= .kibibytes(768))
            try write(0, block: 1, to: volume)
            try write(9, block: 2, to: replica)
            #expect(try await round() == .kibibytes(256))
        }
    }

    @Test("a check that overlaps the start of a migration keeps the replica")
    func checkDuringMigration() async throws {
        try await Pair.replicated { pair in
            let before = try await pair.a.repositories.machines.get(pair.id)
            let vm = try #require(pair.a.current?.worker(pair.id)?.vm)
            let copies = try #require(pair.a.current?.copies)
            await pair.a.kill()
            _ = try await pair.migrate(to: pair.b, .live)
            let (artifacts, peers) = (SimulatedArtifacts(pair.a.host, tools: "\(pair.a.folder)/tools"), pair.peers)
            let source = CopySource(
                vm: vm, peers: peers, images: artifacts, disks: artifacts,
                volumes: SimulatedVolumes(pair.a.host, folder: "\(pair.a.folder)/volumes"), progress: ProgressBoard(),
                replicas: ReplicaTransfers(
                    node: vm.node, repositories: pair.a.repositories, peers: peers, copies: copies))
            _ = try await Replicator(vm: vm, peers: peers, source: source).check(before)
            #expect(try await pair.a.repositories.machines.get(pair.id).replica == before.replica)
        }
    }

    @Test("a volume that was resized under a running VM has its size after a failover", arguments: [true, false])
    func resized(isFinished: Bool) async throws {
        try await Pair.replicated { pair in
            let volumes = pair.a.repositories.volumes
            if !isFinished { await pair.a.kill() }
            _ = try await volumes.requestGrowth(pair.volume, to: .mebibytes(2), node: pair.a.node, requestID: "resize")
            if isFinished {
                try await pair.a.eventually("it has grown") {
                    try await volumes.get(pair.volume).status.size == .mebibytes(2)
                }
            }
            try await pair.failOver()
            #expect(try FileFacts("\(pair.b.folder)/volumes/\(pair.volume)").size == 2 << 20)
            #expect(try await volumes.get(pair.volume).status.size == .mebibytes(2))
        }
    }

    @Test("the replica of a paused VM is still checked after a restart of the daemon")
    func paused() async throws {
        try await Pair.replicated { pair in
            _ = try await pair.a.wait(#require(await pair.a.want(pair.id, .pauseMachine) { $0.wanted = .paused }))
            try await pair.restartAgents()
            try await pair.cordon(true)
            try await pair.wait("the cordon is noticed") { !$0.isReplicated }
            try await pair.cordon(false)
            #expect(try await pair.wait("it is replicated") { $0.isReplicated }.status.phase == .paused)
        }
    }

    @Test("a VM whose root disk has vanished keeps its replica through a stop and a migration")
    func vanished() async throws {
        try await Pair.replicated { pair in
            try removeFile(pair.a.layout.disk(pair.id))
            try await pair.a.want(pair.id, .stopMachine) { $0.wanted = .stopped }
            try await pair.wait("the final round has ended") {
                $0.hasFinalReplica || $0.status.condition(.replicated)?.reason == ErrorCode.notFound.rawValue
            }
            #expect(try await pair.a.wait(pair.migrate(to: pair.b, .cold)).status.state == .failed)
            #expect(fileExists("\(pair.copy)/root"))
        }
    }

    @Test("the replica of a VM whose starts keep failing is still checked")
    func failing() async throws {
        try await Pair.replicated { pair in
            _ = try await pair.a.repositories.machines.updateSpec(pair.id) { $0.restart = .always }
            // It would move to the other node after a few starts.
            await pair.b.kill()
            pair.a.host.fail("disk", with: CoveyError(.failure, "broken"))
            for process in pair.a.host.living(pair.id) { pair.a.host.terminate(process.plan.processName) }
            try await pair.wait("a start has failed") { $0.status.lastEnd == .startFailed }
            try await pair.cordon(true)
            try await pair.wait("the cordon is noticed") { $0.whyUnprotected?.contains("cordoned") == true }
        }
    }

    @Test("replication is turned on and off under a running VM")
    func change() async throws {
        try await Pair.with { pair in
            func set(_ policy: PartitionPolicy, _ interval: Duration? = nil) async throws {
                var change = MachineLifeChange()
                (change.availability.onPartition, change.availability.replicate) = (policy, interval)
                _ = try await pair.a.repositories.machines.updateSpec(pair.id) { [change] in try change.apply(to: &$0) }
            }
            let refusal = await #expect(throws: CoveyError.self) { try await set(.stop) }
            #expect(refusal?.message == "volume data would not be available after a failover")
            try await set(.stop, .seconds(3600))
            try await pair.wait("it is replicated") { $0.isReplicated }
            #expect(try readText("\(pair.copy)/root") == "written")
            try await set(.keep)
            try await pair.wait("it is not") { $0.status.replica == nil && !$0.isReplicated }
            try await pair.expectIntact(on: pair.a)
        }
    }

    @Test("an HA VM without a replica is unprotected until another node has its image")
    func standby() async throws {
        try await Pair.with { spec in
            (spec.volumes, spec.placement) = ([], Placement())
            spec.placement?.onPartition = .stop
        } _: { pair in
            var machine = try await pair.wait("it is protected") {
                $0.status.standby != nil && $0.whyUnprotected == nil
            }
            machine.status.standby = nil
            machine.reviewReplica(isClosed: false, target: pair.b.node, error: nil, at: Rig.now())
            #expect(machine.whyUnprotected == "no other node is prepared for it yet")
        }
    }

    @Test("an HA VM without a replica gets no volume, which a failover would leave behind")
    func attach() async throws {
        try await Rig.with { rig in
            let volumes = rig.repositories.volumes
            let made = try await volumes.create(
                .standard, name: "data", spec: VolumeSpec(size: .mebibytes(1)), node: rig.node, requestID: "data")
            let (machine, _) = try await rig.create("web") { spec in
                spec.placement = Placement()
                spec.placement?.onPartition = .stop
            }
            let refusal = await #expect(throws: CoveyError.self) {
                try await volumes.attach(
                    made.volume.metadata.id, to: machine.metadata.id, as: VolumeMount(volume: "data", path: "/data"))
            }
            #expect(refusal?.message == "volume data would not be available after a failover")
        }
    }

    @Test("the guard covers a running VM while it is HA, and no longer")
    func fence() async throws {
        try await Rig.with { rig in
            try await rig.repositories.nodes.register(.simulated("a", id: rig.node))
            final class Covered: Sendable { let names = Mutex<Set<String>>([]) }
            let covered = Covered()
            let heartbeat = Heartbeat(
                rig.node, fencing: rig.repositories.fencing, timeout: .seconds(3600),
                clock: NodeClock(now: Rig.now, uptime: { .zero }, sleep: { try await Task.sleep(for: $0) }),
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            ) { change in
                if case .cover(let name) = change { covered.names.withLock { _ = $0.insert(name) } }
                if case .release(let name) = change { covered.names.withLock { _ = $0.remove(name) } }
            }
            let beats = Task { try await heartbeat.run() }
            defer { beats.cancel() }
            try rig.start(hooks: { [FenceHook(vm: $0, heartbeat: heartbeat)] })
            let (machine, made) = try await rig.create("web") { $0.placement = Placement() }
            _ = try await rig.wait(made)
            for policy in [PartitionPolicy.stop, .keep] {
                _ = try await rig.repositories.machines.updateSpec(machine.metadata.id) { spec in
                    spec.placement = Placement()
                    spec.placement?.onPartition = policy
                }
                try await rig.wait(machine.metadata.id, "the condition follows") {
                    ($0?.status.condition(.fenced) != nil) == (policy == .stop)
                }
                try await rig.eventually("the guard follows") { covered.names.withLock(\.isEmpty) == (policy == .keep) }
            }
        }
    }

    @Test(
        "without the store a shutdown stops guests in order, and they start at the next boot", arguments: [true, false])
    func withoutQuorum(returnsBeforeBoot: Bool) async throws {
        try await Rig.with { rig in
            let agent = try rig.start()
            let (machine, made) = try await rig.create("web")
            let id = machine.metadata.id
            _ = try await rig.wait(made)
            rig.host.write(in: id)
            rig.store.setFaults { _ in .unavailable }
            let ends = try await agent.stopMachines(within: .seconds(120))
            #expect(ends == [MachineShutdown(name: "web", isDone: true, phase: .stopped)])
            #expect(rig.host.guestSteps(id) == [.stopSignal, .flush])
            if returnsBeforeBoot {
                rig.store.setFaults { _ in nil }
                try await rig.eventually("it is held") {
                    agent.lookAtAll()
                    let machine = try await rig.repositories.machines.get(id)
                    return machine.spec.hold != nil && machine.status.isDown
                }
                #expect(rig.host.living(id).isEmpty)
            }
            await rig.kill()
            rig.store.setFaults { _ in nil }
            rig.host.reboot(as: "next")
            try rig.start()
            try await rig.wait(id, "it is back") { $0?.status.phase == .running && $0?.status.runGeneration == 2 }
        }
    }
}
