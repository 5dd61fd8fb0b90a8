import CoveyModel
import CoveyNetwork
import CoveyNode
import CoveyRepositories
import CoveyTesting
import Synchronization
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct IdleTests {
    /// A sixth of it is what nobody else on the node waits for multiples of.
    private func made(_ rig: Rig) async throws -> MachineID {
        let (machine, created) = try await rig.create("web") { spec in
            spec.idleStopMilliseconds = 66_000
            spec.restart = .always
        }
        _ = try await rig.wait(created)
        return machine.metadata.id
    }

    @Test("a machine that nobody uses is stopped after its idle time, and stays so whatever its policy")
    func stops() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            try rig.start(clock: time.node)
            let id = try await made(rig)
            for step in 1...6 { await time.reach(.seconds(11 * step)) }
            let stopped = try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            #expect(stopped?.status.lastEnd == .stopped && stopped?.spec.wanted == .stopped)
            #expect(stopped?.status.conditions.first { $0.type == "Idle" }?.message.contains("1m6s") == true)
            #expect(stopped?.status.lastActivity == time.at(.zero))
            let events = try await rig.repositories.events.list(.standard).items
            #expect(events.contains { $0.reason == .idle })
        }
    }

    @Test("work, traffic and visits each put the stop off")
    func used() async throws {
        try await Rig.with { rig in
            let time = ManualTime()
            let agent = try rig.start(clock: time.node)
            let id = try await made(rig)
            await time.reach(.seconds(11))
            await time.clock.waitForSleeper(until: .seconds(22))
            rig.host.work("vm-\(id)-1", for: .seconds(1))
            await time.reach(.seconds(22))
            await time.clock.waitForSleeper(until: .seconds(33))
            let key = try #require(rig.networks.state.withLock { $0.taps.keys.first })
            rig.networks.state.withLock { own in
                var figures = InterfaceFigures()
                figures.receivedBytes = 5000
                own.figures[key] = figures
            }
            await time.reach(.seconds(33))
            await time.clock.waitForSleeper(until: .seconds(44))
            await agent.visits.during(id) {
                await time.reach(.seconds(44))
                await time.clock.waitForSleeper(until: .seconds(55))
            }
            await time.reach(.seconds(55))
            for step in 6...9 { await time.reach(.seconds(11 * step)) }
            await time.clock.waitForSleeper(until: .seconds(110))
            #expect(try await rig.repositories.machines.get(id).status.phase == .running)
            await time.reach(.seconds(110))
            let stopped = try await rig.wait(id, "stopped") { $0?.status.phase == .stopped }
            let last = try #require(stopped?.status.lastActivity)
            #expect(last == time.at(.seconds(44)))
        }
    }

    @Test("what a machine does next to nothing of is no use, and a look that fails counts as one")
    func meter() {
        func sample(_ at: Int, cpu: Duration = .zero, bytes: UInt64 = 0, begun: UInt64 = 0) -> IdleMeter.Sample {
            IdleMeter.Sample(at: .seconds(at), cpu: cpu, bytes: bytes, visits: .init(open: 0, begun: begun))
        }
        let limit = Duration.seconds(600)
        var meter = IdleMeter(at: .zero)
        #expect(IdleMeter.interval(limit) == .seconds(60))
        #expect(meter.take(sample(0), limit: limit) == .zero)
        #expect(meter.take(sample(60, cpu: .seconds(2), bytes: 10_000), limit: limit) == .seconds(60))
        #expect(meter.take(sample(120, cpu: .seconds(5), bytes: 10_000), limit: limit) == .zero)
        #expect(meter.take(sample(180, cpu: .seconds(5), bytes: 30_000), limit: limit) == .zero)
        #expect(meter.take(sample(240, cpu: .seconds(5), bytes: 30_000, begun: 1), limit: limit) == .zero)
        #expect(meter.take(sample(300, cpu: .seconds(5), bytes: 30_000, begun: 1), limit: limit) == .seconds(60))
        meter.skip(at: .seconds(360), limit: limit)
        #expect(meter.take(sample(420, cpu: .seconds(5), bytes: 30_000, begun: 1), limit: limit) == .zero)
        #expect(meter.dueAt == .seconds(480))
        // Counters that went back are another VMM's.
        #expect(meter.take(sample(480), limit: limit) == .zero)
    }
}
