import CoveyModel
import CoveyStore
import CoveyTesting

/// Runs tasks one step at a time on the calling thread, in an order and on a clock that a seed determines.
final class VirtualTime: TaskExecutor, @unchecked Sendable {
    private(set) var now = Duration.zero
    private var random: SeededGenerator
    private var ready: [UnownedJob] = []
    private var timers: [(at: Duration, wake: CheckedContinuation<Void, Never>)] = []

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    var wallClock: Timestamp { Timestamp(milliseconds: 1_000_000 + now.wholeMilliseconds) }

    func bits() -> UInt64 { random.next() }
    func pick(_ range: ClosedRange<Int>) -> Int { range.lowerBound + Int(bits() % UInt64(range.count)) }
    func pick<T>(from items: [T]) -> T? { items.isEmpty ? nil : items[pick(0...items.count - 1)] }
    func chance(_ perCent: Int) -> Bool { pick(0...99) < perCent }

    func enqueue(_ job: consuming ExecutorJob) { ready.append(UnownedJob(job)) }

    func spawn(_ body: @escaping @Sendable () async -> Void) {
        Task.detached(executorPreference: self, operation: body)
    }

    func sleep(milliseconds: Int) async {
        let at = now + .milliseconds(milliseconds)
        await withCheckedContinuation { timers.insert((at, $0), at: timers.firstIndex { $0.at > at } ?? timers.count) }
    }

    /// Returns when every task has ended.
    func run() {
        while !ready.isEmpty || !timers.isEmpty {
            if ready.isEmpty {
                let timer = timers.removeFirst()
                now = timer.at
                timer.wake.resume()
            } else {
                ready.removeFirst().runSynchronously(on: asUnownedTaskExecutor())
            }
        }
    }
}

/// The clock of one host, which may run fast or slow.
struct DriftingClock: Clock {
    let time: VirtualTime
    let rate: Double

    var now: ManualClock.Instant { ManualClock().now.advanced(by: time.now * rate) }
    var minimumResolution: Duration { .milliseconds(1) }

    func sleep(until deadline: ManualClock.Instant, tolerance: Duration?) async {
        await time.sleep(milliseconds: max(0, Int((now.duration(to: deadline) / rate).wholeMilliseconds)))
    }
}

/// A process's connection to the store. Every call takes time, and may fail, commit late or be the process's last.
final class SimulatedConnection: Store, @unchecked Sendable {
    private let world: ClusterSimulation
    private let isCut: () -> Bool
    var isDead = false

    init(_ world: ClusterSimulation, isCut: @escaping () -> Bool = { false }) {
        (self.world, self.isCut) = (world, isCut)
    }

    /// Errors: `CancellationError` once the process has died.
    func pause(_ milliseconds: ClosedRange<Int>) async throws {
        await world.time.sleep(milliseconds: world.time.pick(milliseconds))
        if isDead || world.isOver { throw CancellationError() }
    }

    private func travel() async throws {
        if world.isFaulty, world.time.pick(0...1499) == 0 { isDead = true }
        try await pause(world.isFaulty && world.time.chance(1) ? 100...900 : 0...6)
        if isCut() { throw CoveyError(.unavailable, "no route") }
    }

    func get(_ key: StoreKey) async throws -> StoreEntry? {
        try await travel()
        return try await world.store.get(key)
    }

    func range(_ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?) async throws -> RangePage {
        try await travel()
        return try await world.store.range(prefix, from: from, limit: limit, at: revision)
    }

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        try await travel()
        if transaction.isReadOnly { return try await world.store.transact(transaction) }
        guard world.isFaulty, world.time.chance(6) else {
            let result = try await world.commit(transaction)
            if world.isFaulty, world.time.chance(1) { isDead = true }
            try await pause(0...6)
            return result
        }
        if world.time.chance(70) {
            let delay = world.time.chance(50) ? 0 : world.time.pick(0...3000)
            world.time.spawn { [world] in
                await world.time.sleep(milliseconds: delay)
                _ = try? await world.commit(transaction)
            }
        }
        throw CoveyError(.outcomeUnknown, "no reply")
    }

    func currentRevision() async throws -> Revision { try await world.store.currentRevision() }
    func watch(_ prefix: StoreKey, from revision: Revision?) throws -> WatchStream { throw Self.unused }
    func grantLease(seconds: Int) throws -> Lease { throw Self.unused }
    func keepAlive(_ lease: LeaseID) throws { throw Self.unused }
    func revokeLease(_ lease: LeaseID) throws { throw Self.unused }
    func compact(_ revision: Revision) throws { throw Self.unused }
    func run() {}

    private static let unused = CoveyError(.internalError, "the simulated processes poll")
}
