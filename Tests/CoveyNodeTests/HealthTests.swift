import CoveyGuestProtocol
import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveyTesting
import Testing

@Suite(.timeLimit(.minutes(10))) struct HealthTests {
    /// Nobody else on the node waits for multiples of this period.
    private static let check = HealthCheck(Probe(.tcp(port: 80), period: .seconds(11)))

    private func healthy(_ machine: VirtualMachine?) -> Condition? {
        machine?.status.conditions.first { $0.type == "Healthy" }
    }

    private func made(_ rig: Rig, _ action: HealthAction, _ policy: RestartPolicy = .never) async throws -> MachineID {
        let (machine, created) = try await rig.create("web") { spec in
            spec.health = HealthCheck(Self.check.probe, action: action)
            spec.restart = policy
        }
        _ = try await rig.wait(created)
        return machine.metadata.id
    }

    @Test("the guest is told what to ask, what it says becomes a condition and events, and none of it is trusted")
    func condition() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let id = try await made(rig, .tell)
            let name = "vm-\(id)-1"
            try await rig.wait(id, "unknown") { healthy($0)?.state == .unknown }
            try await rig.eventually("the guest is told what to ask") { rig.host.guestProbe(name) != nil }
            #expect(rig.host.guestProbe(name) == Self.check.probe)
            rig.host.setHealth(name, GuestHealth(isWell: true, output: "pong"))
            await time.reach(.seconds(1))
            let well = try await rig.wait(id, "well") { healthy($0)?.state == .yes }
            #expect(healthy(well)?.message == "pong")
            rig.host.setHealth(name, GuestHealth(isWell: false, reason: "tcp:80: nobody listens", output: "x"))
            await time.reach(.seconds(2))
            let unwell = try await rig.wait(id, "unwell") { healthy($0)?.state == .no }
            #expect(healthy(unwell)?.reason == "ProbeFails")
            #expect(healthy(unwell)?.message == "tcp:80: nobody listens: x")
            #expect(unwell?.status.phase == .running)
            let reasons = try await rig.repositories.events.list(.standard).items.map(\.reason)
            #expect(reasons.contains(.healthy) && reasons.contains(.unhealthy))
            try await rig.want(id, .startMachine) { $0.health = nil }
            try await rig.wait(id, "nothing is said") { healthy($0) == nil }
        }
    }

    @Test("where a VMM ends by a reset alone, what the guest announced before counts")
    func announced() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let id = try await made(rig, .tell)
            let name = "vm-\(id)-1"
            try await rig.wait(id, "unknown") { healthy($0)?.state == .unknown }
            try await rig.eventually("the guest is told what to ask") { rig.host.guestProbe(name) != nil }
            rig.host.say(name, .poweringOff(reason: "guest"))
            // Who has heard this has heard the other, too.
            rig.host.setHealth(name, GuestHealth(isWell: true, output: "pong"))
            await time.reach(.seconds(1))
            try await rig.wait(id, "well") { healthy($0)?.state == .yes }
            rig.host.end(name, .crashed)
            let stopped = try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            #expect(stopped?.status.lastEnd == .poweredOff)
        }
    }

    @Test("a machine that is not well starts again with the back-off of crashes, over a daemon's death too")
    func restarts() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let id = try await made(rig, .restart)
            try await rig.wait(id, "unknown") { healthy($0)?.state == .unknown }
            rig.host.setHealth("vm-\(id)-1", GuestHealth(isWell: false, reason: "tcp:80: nobody listens"))
            await time.reach(.seconds(1))
            let failed = try await rig.wait(id, "failed") { $0?.status.phase == .failed }
            #expect(failed?.status.lastEnd == .unhealthy && failed?.status.restarts == 0)
            #expect(failed?.status.lastError?.message == "health check failed: tcp:80: nobody listens")
            // The rig's back-off is 5 ms, then 10.
            await time.reach(.milliseconds(1005))
            try await rig.wait(id, "second run") { $0?.status.runGeneration == 2 && healthy($0)?.state == .unknown }
            // The condition is stored before the guest has its probe, and a new probe discards an earlier result.
            try await rig.eventually("the probe") { rig.host.guestProbe("vm-\(id)-2") != nil }
            rig.host.setHealth("vm-\(id)-2", GuestHealth(isWell: false, reason: "again"))
            await time.reach(.milliseconds(2005))
            let again = try await rig.wait(id, "failed again") {
                $0?.status.phase == .failed && $0?.status.runGeneration == 2
            }
            #expect(again?.status.restarts == 1)
            await rig.kill()
            try rig.start(clock: time.node)
            await time.reach(.milliseconds(2015))
            let third = try await rig.wait(id, "third run") {
                $0?.status.phase == .running && $0?.status.runGeneration == 3
            }
            #expect(third?.status.restarts == 2)
            #expect(rig.host.violations().isEmpty)
        }
    }

    @Test("a policy's limit bounds the restarts of a machine that is not well")
    func limit() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let id = try await made(rig, .restart, .onFailure(limit: 0))
            try await rig.wait(id, "unknown") { healthy($0)?.state == .unknown }
            rig.host.setHealth("vm-\(id)-1", GuestHealth(isWell: false, reason: "no"))
            await time.reach(.seconds(1))
            let failed = try await rig.wait(id, "failed") { $0?.status.phase == .failed }
            #expect(failed?.isOver(at: time.node.now()) == true)
        }
    }

    @Test("a machine whose agent does not answer is not well after the bounds, and well again when it does")
    func silent() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let id = try await made(rig, .tell)
            let name = "vm-\(id)-1"
            try await rig.wait(id, "unknown") { healthy($0)?.state == .unknown }
            await time.clock.waitForSleeper(until: .seconds(11))
            rig.host.setHealth(name, GuestHealth(isWell: true))
            await time.reach(.seconds(1))
            try await rig.wait(id, "well") { healthy($0)?.state == .yes }
            rig.host.silence(name)
            for beat in 1...3 { await time.reach(.seconds(11 * beat)) }
            let silent = try await rig.wait(id, "silent") { healthy($0)?.state == .no }
            #expect(healthy(silent)?.reason == "AgentSilent")
            rig.host.silence(name, false)
            await time.reach(.seconds(44))
            try await rig.wait(id, "well again") { healthy($0)?.state == .yes }
        }
    }

    @Test("health does not count while a machine is paused")
    func paused() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let id = try await made(rig, .restart)
            let name = "vm-\(id)-1"
            try await rig.wait(id, "unknown") { healthy($0)?.state == .unknown }
            let pause = try await rig.want(id, .pauseMachine) { $0.wanted = .paused }
            _ = try await rig.wait(try #require(pause))
            rig.host.silence(name)
            for beat in 1...6 { await time.reach(.seconds(11 * beat)) }
            rig.host.silence(name, false)
            let resume = try await rig.want(id, .resumeMachine) { $0.wanted = .running }
            _ = try await rig.wait(try #require(resume))
            await time.reach(.seconds(77))
            await time.clock.waitForSleeper(until: .seconds(88))
            let seen = try await rig.repositories.machines.get(id)
            #expect(seen.status.phase == .running && seen.status.runGeneration == 1)
            #expect(healthy(seen)?.state == .unknown)
        }
    }
}
