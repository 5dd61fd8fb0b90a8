import CoveyModel
import CoveyRepositories
import CoveyTesting
import Testing

@testable import CoveyControl

@Suite(.timeLimit(.minutes(10))) struct PrunerTests {
    @Test("records are read again only after a write, or when one expires", arguments: ["event/", "operation/"])
    func passes(prefix: StoreKey) async throws {
        let clock = ManualClock()
        let storeClock = StoreClock(clock)
        let now: @Sendable () -> Timestamp = { Timestamp(milliseconds: 1_000_000).advanced(by: storeClock.elapsed()) }
        let base = MemoryStore()
        let store = CountingStore(base)
        let repositories = try await Repositories.open(store, ids: IdentifierSource(time: now), now: now)
        let records: any ExpiringRecords = prefix == "event/" ? repositories.events : repositories.operations
        let day = Duration.seconds(24 * 3600)
        let hour = Duration.seconds(3600)

        func write(_ name: String) async throws {
            let created = try await repositories.machines.create(
                .standard, name: name, spec: MachineSpec(image: "busybox"), node: nil, requestID: name)
            try await repositories.operations.updateStatus(created.operation.metadata.id) { $0.state = .succeeded }
        }
        func advance(to time: Duration) async {
            await clock.waitForSleeper(until: time)
            clock.advance(by: time - storeClock.elapsed())
        }

        try await write("old")
        let perVM = try await base.list(prefix).entries.count
        try #require(perVM > 0)
        let pruning = Task { try await Pruner(records: records, now: now, clock: storeClock).run() }
        defer { pruning.cancel() }
        await advance(to: Pruner.interval)
        await clock.waitForSleeper(until: day)
        clock.advance(by: hour - Pruner.interval)

        try await write("new")
        _ = store.take()
        await advance(to: hour + Pruner.interval)
        await clock.waitForSleeper(until: day)
        #expect(store.take().listed >= 2 * perVM)

        await advance(to: day)
        await advance(to: day + Pruner.interval)
        await clock.waitForSleeper(until: day + hour)
        #expect(try await base.list(prefix).entries.count == perVM)
    }
}
