import CoveyModel
import CoveyNetwork
import CoveyRepositories
import CoveyTesting
import Synchronization
import Testing

@testable import CoveyNode

/// Its watches lose all events once `isDeaf` is set.
private final class LossyStore: StoreWrapper {
    let base: any Store
    let isDeaf = Atomic(false)

    init(_ base: any Store) { self.base = base }

    func transact(_ transaction: Transaction) async throws -> TransactionResult { try await base.transact(transaction) }

    func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
        let stream = try await base.watch(prefix, from: revision)
        return WatchStream { [self] in
            for try await answer in stream where !isDeaf.load(ordering: .sequentiallyConsistent) { return answer }
            return nil
        }
    }
}

@Suite(.timeLimit(.minutes(10))) struct SleepTests {
    private func create(_ rig: Rig, _ change: @escaping (inout MachineSpec) -> Void) async throws -> VirtualMachine {
        let (machine, created) = try await rig.create("web") { spec in
            spec.networks = [NetworkAttachment(network: "default", networkID: rig.network.metadata.id)]
            change(&spec)
        }
        _ = try await rig.wait(created)
        return machine
    }

    private func waitForRun(_ generation: Int64, of id: MachineID, _ rig: Rig) async throws -> VirtualMachine? {
        try await rig.wait(id, "run \(generation)") { $0?.status.runGeneration == generation && $0?.isReady == true }
    }

    @Test("a session wakes a sleeping VM, and keeps it awake")
    func session() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            let agent = try rig.start(clock: time.node)
            let machine = try await create(rig) { $0.idleMilliseconds = 66_000 }
            let id = machine.metadata.id
            for step in 1...6 { await time.reach(.seconds(11 * step)) }
            _ = try await rig.wait(id, "asleep") { $0?.status.phase == .stopped && $0?.spec.sleeps == true }
            try await agent.visiting(machine) {
                _ = try await waitForRun(2, of: id, rig)
                for step in 7...14 { await time.reach(.seconds(11 * step)) }
                await time.clock.waitForSleeper(until: .seconds(165))
                #expect(try await rig.repositories.machines.get(id).isSteady)
                #expect(rig.networks.state.withLock { $0.applied.sleepers } == [])
            }
        }
    }

    @Test("a request that arrives while the VM is being suspended wakes it again")
    func lateRequest() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            let faults = FaultPoints { point in
                guard point == "suspend.begun" else { return }
                for key in rig.networks.state.withLock({ $0.taps.keys }) { rig.networks.connect(to: key.machine) }
            }
            try rig.start(faults: faults, clock: time.node)
            let id = try await create(rig) { $0.idleMilliseconds = 66_000 }.metadata.id
            for step in 1...6 { await time.reach(.seconds(11 * step)) }
            #expect(try await waitForRun(2, of: id, rig)?.spec.wanted == .running)
        }
    }

    @Test("a sleep that a peer has requested is called off if the VM is in use")
    func calledOff() async throws {
        try await Rig.with { rig in
            try rig.start(clock: ManualTime().node)
            let id = try await create(rig) { $0.idleMilliseconds = 66_000 }.metadata.id
            _ = try await rig.repositories.machines.updateSpec(id) { $0.sleep() }
            let awake = try await rig.wait(id, "awake") { $0?.spec.wanted == .running && $0?.status.observedStart == 2 }
            #expect(awake?.status.runGeneration == 1)
        }
    }

    @Test("a connection ends the suspend of a VM that resumes automatically, and gives it a new TTL")
    func autoResume() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            let agent = try rig.start(clock: time.node)
            let id = try await create(rig) { spec in
                spec.autoResumeMilliseconds = 300_000
                spec.onExpiry = .suspend
            }.metadata.id
            let expired = try await rig.repositories.machines.updateSpec(id) { $0.expire() }.machine
            _ = try await rig.wait(id, "suspended") { $0?.status.phase == .stopped && $0?.isPaused == true }
            try await agent.waitForNetworking(of: "\(id)", generation: expired.metadata.generation)
            #expect(rig.networks.connect(to: id))
            let woken = try await rig.wait(id, "a new TTL") { $0?.spec.pendingTTL == nil && $0?.spec.expiresAt != nil }
            #expect(woken?.spec.expiresAt == time.at(.seconds(300)) && woken?.spec.onExpiry == .suspend)
        }
    }

    @Test("a wake needs neither the store's watch nor a resync", arguments: ["connection", "session", "peer"])
    func lostEvents(cause: String) async throws {
        try await Rig.with { rig in
            let store = LossyStore(rig.store)
            let repositories = try await Repositories.open(store, ids: Rig.ids, now: Rig.now)
            let agent = try rig.start(clock: ManualTime().node, repositories: repositories)
            let id = try await create(rig) { spec in
                spec.autoResumeMilliseconds = 300_000
                spec.onExpiry = .suspend
            }.metadata.id
            let expired = try await rig.repositories.machines.updateSpec(id) { $0.expire() }.machine
            _ = try await rig.wait(id, "suspended") { $0?.status.phase == .stopped && $0?.isPaused == true }
            try await agent.waitForNetworking(of: "\(id)", generation: expired.metadata.generation)
            try await rig.eventually("its VMM is gone") { agent.worker(id)?.vm.slot.presence == .some(.none) }
            store.isDeaf.store(true, ordering: .sequentiallyConsistent)
            if cause == "peer" { _ = try await rig.repositories.machines.updateSpec(id) { $0.wake(at: Rig.now()) } }
            if cause == "session" {
                try await agent.visiting(expired) {}
            } else {
                #expect(rig.networks.connect(to: id))
            }
            #expect(try await waitForRun(2, of: id, rig)?.spec.wanted == .running)
        }
    }

    @Test("sleeping VMs take turns in the resync, which omits no other VM")
    func rotation() async throws {
        try await Rig.with { rig in
            try rig.start(clock: ManualTime().node)
            let id = try await create(rig) { $0.autoResumeMilliseconds = 300_000 }.metadata.id
            let awake = try await rig.repositories.machines.get(id)
            _ = try await rig.repositories.machines.updateSpec(id) { spec in
                spec.onExpiry = .suspend
                spec.expire()
            }
            let asleep = try #require(try await rig.wait(id, "suspended") { $0?.status.phase == .stopped })
            let rotation = SleeperRotation()
            let ids = (0..<3 * SleeperRotation.turnsPerRound).map { _ in Rig.ids.next(VirtualMachine.self) }
            for id in ids {
                let metadata = Metadata(id: id, name: "vm", tenant: "default", createdAt: Rig.now())
                rotation.observe(VirtualMachine(metadata: metadata, spec: asleep.spec, status: asleep.status))
            }
            rotation.observe(asleep)
            rotation.observe(awake)
            for _ in 1...2 {
                let rounds = (1...3).map { _ in Set(rotation.nextRound().keys) }
                #expect(rounds.allSatisfy { !$0.contains(id) })
                #expect(rounds.flatMap(Set(ids).subtracting).sorted() == ids.sorted())
            }
        }
    }

    @Test("VMs that fall asleep under a running agent join its rotation")
    func rotationOfAgent() async throws {
        try await Rig.with { rig in
            let agent = try rig.start(clock: ManualTime().node)
            for number in 0...SleeperRotation.turnsPerRound {
                let (machine, created) = try await rig.create("vm\(number)") { spec in
                    spec.autoResumeMilliseconds = 300_000
                    spec.onExpiry = .suspend
                }
                _ = try await rig.wait(created)
                _ = try await rig.repositories.machines.updateSpec(machine.metadata.id) { $0.expire() }
                _ = try await rig.wait(machine.metadata.id, "suspended") { $0?.status.phase == .stopped }
            }
            try await rig.eventually("a resync omits a VM") { !agent.sleepers.nextRound().isEmpty }
        }
    }

    @Test("the time of health probes is not use")
    func probes() {
        func sample(_ at: Int, cpu: Int, probing: Int) -> IdleMeter.Sample {
            IdleMeter.Sample(
                at: .seconds(at), cpu: .seconds(cpu), bytes: 0, visits: .init(), probing: .seconds(probing))
        }
        var meter = IdleMeter(at: .zero)
        #expect(meter.take(sample(0, cpu: 0, probing: 0), limit: .seconds(600)) == .zero)
        #expect(meter.take(sample(60, cpu: 20, probing: 19), limit: .seconds(600)) == .seconds(60))
        #expect(meter.take(sample(120, cpu: 50, probing: 38), limit: .seconds(600)) == .zero)
    }
}
