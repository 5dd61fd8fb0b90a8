import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveyTesting
import Testing

@Suite(.timeLimit(.minutes(10))) struct ExpiryTests {
    @Test("a machine is deleted at the end of its time to live, after a warning, with all that it had")
    func expires() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let (machine, created) = try await rig.create("web") { $0.expiresAt = time.at(.seconds(3600)) }
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            #expect(try await rig.repositories.machines.get(id).status.conditions.map(\.type) == ["Ready"])
            await time.reach(.seconds(3000))
            let warned = try await rig.wait(id, "warned") { machine in
                machine?.status.conditions.contains { $0.type == "Expiring" } ?? false
            }
            #expect(warned?.status.phase == .running)
            let events = try await rig.repositories.events.list(.standard).items
            #expect(events.contains { $0.reason == .expiring && $0.isWarning })
            await time.reach(.seconds(3600))
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test(
        "another expiry action keeps the VM, even a protected one, and ends its TTL",
        arguments: [ExpiryAction.suspend, .stop])
    func kept(action: ExpiryAction) async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let (machine, created) = try await rig.create("web") {
                ($0.expiresAt, $0.onExpiry, $0.protected) = (time.at(.seconds(100)), action, true)
            }
            _ = try await rig.wait(created)
            await time.reach(.seconds(100))
            let down = try #require(try await rig.wait(machine.metadata.id, "down") { $0?.status.phase == .stopped })
            #expect(down.spec.expiresAt == nil && !down.spec.deleting)
            #expect((down.status.suspended != nil) == (action == .suspend))
        }
    }

    @Test("a suspend that fails at expiry is tried again")
    func retried() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let (machine, created) = try await rig.create("web") {
                ($0.expiresAt, $0.onExpiry) = (time.at(.seconds(100)), .suspend)
            }
            _ = try await rig.wait(created)
            rig.host.fail("save", times: 1, with: CoveyError(.failure, "no space left"))
            await time.reach(.seconds(100))
            let id = machine.metadata.id
            let running = try await rig.wait(id, "extended") { $0?.spec.expiresAt == time.at(.seconds(400)) }
            #expect(running?.spec.wanted == .running)
            await time.reach(.seconds(400))
            let down = try await rig.wait(id, "down") { $0?.status.phase == .stopped }
            #expect(down?.status.suspended != nil && down?.spec.expiresAt == nil)
        }
    }

    @Test("a time that is over while no daemon runs is carried out by the next one, also for a machine that is stopped")
    func meanwhile() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let (running, created) = try await rig.create("web") { $0.expiresAt = time.at(.seconds(60)) }
            _ = try await rig.wait(created)
            let (stopped, _) = try await rig.create("db") { spec in
                spec.wanted = .stopped
                spec.startRequest = 0
                spec.expiresAt = time.at(.seconds(60))
            }
            try await rig.wait(stopped.metadata.id, "stopped") { $0?.status.phase == .stopped }
            await rig.kill()
            time.clock.advance(by: .seconds(61))
            try rig.start(clock: time.node)
            for id in [running.metadata.id, stopped.metadata.id] { try await rig.wait(id, "gone") { $0 == nil } }
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("more time takes the warning back, and none the end")
    func extended() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let (machine, created) = try await rig.create("web") { $0.expiresAt = time.at(.seconds(60)) }
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            @Sendable func warned(_ machine: VirtualMachine?) -> Bool {
                machine?.status.conditions.contains { $0.type == "Expiring" } ?? false
            }
            try await rig.wait(id, "warned") { warned($0) }
            let later = time.at(.seconds(7200))
            try await rig.want(id, .startMachine) { $0.expiresAt = later }
            try await rig.wait(id, "not warned") { !warned($0) }
            await time.reach(.seconds(6600))
            try await rig.wait(id, "warned again") { warned($0) }
            try await rig.want(id, .startMachine) { $0.expiresAt = nil }
            try await rig.wait(id, "for ever") { !warned($0) }
            time.clock.advance(by: .seconds(100_000))
            rig.current?.lookAtAll()
            let started = try await rig.want(id, .startMachine) { $0.startRequest += 1 }
            #expect(try await rig.wait(try #require(started)).status.state == .succeeded)
        }
    }

    @Test("a protected machine outlives its time, which is said, and is deleted when it is not protected any more")
    func protected() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let (machine, created) = try await rig.create("web") { spec in
                spec.expiresAt = time.at(.seconds(61))
                spec.protected = true
            }
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            await time.reach(.seconds(61))
            let kept = try await rig.wait(id, "kept") { machine in
                machine?.status.conditions.contains { $0.type == "Expiring" && $0.reason == "Refused" } ?? false
            }
            #expect(kept?.status.phase == .running && kept?.spec.deleting == false)
            let again = try await rig.want(id, .restartMachine) { $0.restartRequest += 1 }
            #expect(try await rig.wait(try #require(again)).status.state == .succeeded)
            _ = try await rig.repositories.machines.updateSpec(id) { $0.protected = false }
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(try await rig.leftovers().isEmpty)
        }
    }

    @Test("an expiry that the daemon did not live to carry through is the next one's")
    func killed() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(faults: dying(at: "expire.recorded"), clock: time.node)
            let (machine, created) = try await rig.create("web") { $0.expiresAt = time.at(.seconds(61)) }
            let id = machine.metadata.id
            _ = try await rig.wait(created)
            await time.reach(.seconds(61))
            try await rig.wait(id, "to be deleted") { $0?.spec.deleting == true }
            await rig.kill()
            try rig.start(clock: time.node)
            try await rig.wait(id, "gone") { $0 == nil }
            #expect(try await rig.leftovers().isEmpty)
        }
    }
}
