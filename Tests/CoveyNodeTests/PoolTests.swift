import CoveyGuestProtocol
import CoveyModel
import CoveyNetwork
import CoveyNode
import CoveyRepositories
import CoveyTesting
import Synchronization
import Testing

@Suite("Pools of machines that wait", .timeLimit(.minutes(10))) struct PoolTests {
    private func boots(_ rig: Rig) -> Int {
        rig.host.ledger.count { event in
            if case .booted = event { true } else { false }
        }
    }

    /// A pool over a snapshot of a machine that runs.
    private func pool(_ rig: Rig, size: Int) async throws -> Pool {
        let (machine, created) = try await rig.create("web")
        _ = try await rig.wait(created)
        let asked = try await rig.repositories.snapshots.create(
            of: machine.metadata.id, name: "one", drivers: [.qemu], requestID: "take")
        #expect(try await rig.wait(asked.operation).status.state == .succeeded)
        let spec = try PoolSpec(snapshot: asked.snapshot.metadata.id, snapshotName: "one", size: size)
        return try await rig.repositories.pools.create(.standard, name: "ci", spec: spec, requestID: "pool")
    }

    private func waiting(_ rig: Rig, _ pool: Pool) async throws -> [VirtualMachine] {
        try await rig.repositories.machines.list(node: rig.node).items.filter {
            $0.spec.pool == pool.metadata.id && $0.status.phase == .paused
        }
    }

    @Test("the daemon deletes a VM of --rm when its command has exited, or never comes", arguments: [true, false])
    func removed(runsCommand: Bool) async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            let agent = try rig.start(clock: time.node)
            let pool = try await pool(rig, size: 1)
            try await rig.eventually("one waits") { try await waiting(rig, pool).count == 1 }
            var claim = PoolClaim(removeWhenStopped: true)
            claim.commandExec = "job"
            let taken = try #require(try await rig.repositories.pools.take(pool, as: "mine", claim, requestID: "t"))
            let id = taken.machine.metadata.id
            _ = try await rig.wait(taken.operation)
            func pass(_ limit: Int) async throws -> Bool {
                for _ in 0..<limit {
                    time.clock.advance(by: .seconds(10))
                    agent.lookAtAll()
                    try await Task.sleep(for: .milliseconds(5))
                    if try await ifFound({ try await rig.repositories.machines.get(id) }) == nil { return true }
                }
                return false
            }
            if runsCommand {
                _ = try await agent.exec(id, GuestExecRequest(id: "job", program: Program(arguments: ["sleep"])))
                #expect(try await !pass(30))
                try await agent.signal(id, exec: "job", 15)
            }
            #expect(try await pass(10_000))
        }
    }

    @Test("idle VMs resume under the name of their claim and are replaced, also by the next daemon")
    func taken() async throws {
        try await Rig.with { rig in
            try rig.start()
            let pool = try await pool(rig, size: 2)
            try await rig.eventually("two wait") { try await waiting(rig, pool).count == 2 }
            #expect(boots(rig) == 1)
            await rig.kill()
            try rig.start()
            let taken = try #require(
                try await rig.repositories.pools.take(pool, as: "mine", requestID: "t"))
            #expect(try await rig.wait(taken.operation).status.state == .succeeded)
            let machine = try await rig.repositories.machines.get(taken.machine.metadata.id)
            #expect(
                machine.status.phase == .running && !machine.status.needsIdentity && machine.metadata.labels.isEmpty)
            #expect(rig.host.guestHostname("vm-\(machine.metadata.id)-1") == "mine")
            try await rig.eventually("another one waits") { try await waiting(rig, pool).count == 2 }
            _ = try await rig.repositories.pools.resize(pool.metadata.id, to: 1, requestID: "less")
            try await rig.eventually("one waits") { try await waiting(rig, pool).count == 1 }
            await rig.kill()
            try await rig.repositories.pools.remove(.standard, "ci", requestID: "none")
            try rig.start()
            try await rig.eventually("none waits") {
                try await rig.repositories.machines.list(node: rig.node).items.count == 2
            }
            #expect(boots(rig) == 1)
            #expect(rig.host.violations().isEmpty, "\(rig.host.violations())")
        }
    }

    @Test("an idle VM has its identity and network with its processes frozen; a claim's options apply before they run")
    func warm() async throws {
        try await Rig.with { rig in
            try rig.start()
            let pool = try await pool(rig, size: 1)
            try await rig.eventually("one waits") { try await waiting(rig, pool).count == 1 }
            let id = try #require(try await waiting(rig, pool).first).metadata.id
            let run = "vm-\(id)-1"
            let interface = { @Sendable in
                rig.networks.state.withLock(\.applied).interfaces.first { $0.key.machine == id }
            }
            #expect(rig.host.guestIdentity(run) == "\(id)".filter { $0 != "-" })
            #expect(rig.host.guestIsFrozen(run) && interface()?.isApart == false)

            var claim = PoolClaim()
            (claim.labels, claim.environment) = (["job": "7"], ["TOKEN": "t"])
            (claim.ttl, claim.egress) = (.seconds(3600), .closed)
            rig.networks.state.withLock { $0.failure = CoveyError(.failure, "nft is broken") }
            let taken = try #require(try await rig.repositories.pools.take(pool, as: "mine", claim, requestID: "t"))
            try await rig.wait(id, "the firewall's failure is reported") { machine in
                machine?.status.conditions.contains { $0.message.contains("nft is broken") } == true
            }
            #expect(rig.host.guestIsFrozen(run), "processes must not run under the snapshot's egress policy")
            #expect(taken.machine.metadata.labels == ["job": "7"] && taken.machine.spec.environment == ["TOKEN": "t"])
            #expect(taken.machine.spec.expiresAt != nil)
            #expect(try await rig.repositories.pools.get(pool.metadata.id).status.hits == 1)

            rig.networks.state.withLock { $0.failure = nil }
            #expect(try await rig.wait(taken.operation).status.state == .succeeded)
            #expect(!rig.host.guestIsFrozen(run) && rig.host.guestHostname(run) == "mine")
            #expect(interface()?.egress == .closed && interface()?.name == "mine")
        }
    }

    @Test(
        "a daemon that dies while a VM warms up leaves one that is claimed with its own identity and network",
        arguments: ["pool.added", "start.network", "guest.reached", "pause.stopped"])
    func killedDuringWarmUp(_ point: String) async throws {
        try await Rig.with { rig in
            let state = Mutex((isArmed: false, wasReached: false))
            let faults = FaultPoints { name in
                try state.withLock { state in
                    guard state.isArmed, name == point else { return }
                    state.wasReached = true
                    throw FaultInjected(point: name)
                }
            }
            try rig.start(faults: faults)
            let empty = try await pool(rig, size: 0)
            try await rig.eventually("the source runs again") {
                try await rig.repositories.machines.list(node: rig.node).items.allSatisfy { machine in
                    machine.status.phase == .running
                        && machine.status.conditions.contains { $0.type == "Ready" && $0.state == .yes }
                }
            }
            state.withLock { $0.isArmed = true }
            _ = try await rig.repositories.pools.resize(empty.metadata.id, to: 1, requestID: "more")
            try await rig.eventually("the fault point is reached") { state.withLock(\.wasReached) }
            await rig.kill()

            try rig.start()
            try await rig.eventually("one waits") { try await waiting(rig, empty).count == 1 }
            let taken = try #require(try await rig.repositories.pools.take(empty, as: "mine", requestID: "t"))
            #expect(try await rig.wait(taken.operation).status.state == .succeeded)
            let machine = try await rig.repositories.machines.get(taken.machine.metadata.id)
            let (id, run) = (machine.metadata.id, "vm-\(machine.metadata.id)-\(machine.status.runGeneration)")
            #expect(rig.host.guestIdentity(run) == "\(id)".filter { $0 != "-" })
            #expect(!rig.host.guestIsFrozen(run) && rig.host.guestHostname(run) == "mine")
            let interface = rig.networks.state.withLock(\.applied).interfaces.first { $0.key.machine == id }
            #expect(interface?.isApart == false)
            #expect(rig.host.violations().isEmpty, "\(rig.host.violations())")
        }
    }

    @Test("a VM whose warm-up fails is never offered with its source's identity")
    func failedWarmUp() async throws {
        try await Rig.with { rig in
            try rig.start()
            rig.host.fail("identity", with: CoveyError(.failure, "the disk is full"))
            let pool = try await pool(rig, size: 1)
            try await rig.eventually("the pool reports it") {
                try await rig.repositories.pools.get(pool.metadata.id).status.lastError?.description
                    .contains("the disk is full") == true
            }
            #expect(try await waiting(rig, pool).isEmpty)
        }
    }

    @Test("when the host has booted again others wait, and nobody gets what waited before")
    func reboot() async throws {
        try await Rig.with { rig in
            try rig.start()
            let pool = try await pool(rig, size: 1)
            try await rig.eventually("one waits") { try await waiting(rig, pool).count == 1 }
            let before = try await waiting(rig, pool).map(\.metadata.id)
            await rig.kill()
            rig.host.reboot(as: "another")
            let late = try await rig.repositories.pools.take(
                pool, as: "late", boot: "another", requestID: "t")
            #expect(late?.machine.metadata.id == nil)
            try rig.start()
            try await rig.eventually("another one waits") {
                let now = try await waiting(rig, pool).map(\.metadata.id)
                return now.count == 1 && now != before
            }
        }
    }

    @Test("where a machine cannot start, the pool says why, and the others go on waiting")
    func failing() async throws {
        try await Rig.with { rig in
            try rig.start()
            let pool = try await pool(rig, size: 1)
            try await rig.eventually("one waits") { try await waiting(rig, pool).count == 1 }
            rig.host.fail("launch", with: CoveyError(.failure, "no VMM today"))
            _ = try await rig.repositories.pools.resize(pool.metadata.id, to: 2, requestID: "more")
            try await rig.eventually("it is said") {
                try await rig.repositories.pools.get(pool.metadata.id).status.lastError != nil
            }
            #expect(try await waiting(rig, pool).count == 1)
        }
    }

    @Test("where the host has too little memory, fewer wait, and the pool says why")
    func full() async throws {
        try await Rig.with { rig in
            try rig.start(memoryLeft: .mebibytes(300))
            let pool = try await pool(rig, size: 2)
            try await rig.eventually("it is said") {
                try await rig.repositories.pools.get(pool.metadata.id).status.lastError?.code == .exhausted
            }
            #expect(try await waiting(rig, pool).isEmpty)
        }
    }
}
