import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct StartQueueTests {
    private func id(_ number: Int) -> MachineID { MachineID(high: 0, low: UInt64(number)) }

    @Test("tenants take turns, each in its own order, and a slow start loses its slot")
    func order() {
        let queue = StartQueue(slots: 1)
        let woken = Guarded([Int]())
        func request(_ number: Int, _ tenant: String, at now: Duration = .zero) -> StartQueue.Answer {
            queue.request(id(number), of: tenant, at: now) { woken.use { $0.append(number) } }
        }
        #expect(request(1, "a") == .admitted)
        for (number, tenant) in [(2, "a"), (3, "a"), (4, "a"), (5, "b"), (2, "a"), (6, "b")] {
            #expect(request(number, tenant) == .waiting(until: StartQueue.longestTurn))
        }
        for number in [3, 1, 2, 5] { queue.leave(id(number), at: .zero) }
        #expect(woken.use { $0 } == [2, 5, 4])
        #expect(request(6, "b", at: StartQueue.longestTurn) == .admitted)
    }

    @Test("a start keeps its slot longer on a busy host")
    func stretch() {
        let queue = StartQueue(slots: 1)
        WorkClock.$load.withValue(.fixed(slowdown: 4)) {
            #expect(queue.request(id(1), of: "a", at: .zero) {} == .admitted)
        }
        #expect(queue.request(id(2), of: "a", at: StartQueue.longestTurn) {} == .waiting(until: .seconds(120)))
    }

    @Test("a start that waits says so, can be stopped, and runs at its turn")
    func waiting() async throws {
        try await Rig.with { rig in
            var settings = NodeSettings()
            settings.concurrentStarts = 1
            let time = ManualTime()
            let queue = try rig.start(settings: settings, clock: time.node).services.starts
            #expect(queue.request(id(1), of: "other", at: .zero) {} == .admitted)
            let (first, creation) = try await rig.create("first")
            let second = try await rig.create("second").machine.metadata.id
            for id in [first.metadata.id, second] { try await rig.wait(id, "queued") { $0?.status.queuedStart != nil } }
            try await rig.eventually("its operation says so") {
                try await rig.repositories.operations.get(creation.metadata.id).status.stages.map(\.name) == ["queue"]
            }
            try await rig.want(second, .stopMachine) { $0.wanted = .stopped }
            try await rig.wait(second, "stopped") { $0?.status.phase == .stopped && $0?.status.queuedStart == nil }
            #expect(rig.host.processes.isEmpty)
            queue.leave(id(1), at: .zero)
            #expect(try await rig.wait(creation).status.state == .succeeded)
            #expect(try await rig.wait(rig.create("third").operation).status.state == .succeeded)
        }
    }
}
