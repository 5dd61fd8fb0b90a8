import CoveyModel
import CoveyTesting

/// Runs tasks one step at a time on the calling thread, in an order and on a clock that a seed determines.
final class VirtualTime: TaskExecutor, @unchecked Sendable {
    private struct Timer {
        let id: Int
        let at: Duration
        let wake: CheckedContinuation<Void, any Error>
    }

    private(set) var now = Duration.zero
    private var random: SeededGenerator
    private var ready: [UnownedJob] = []
    private var timers: [Timer] = []
    private var timerCount = 0

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    var wallClock: Timestamp { Timestamp(milliseconds: 1_000_000_000 + now.wholeMilliseconds) }

    func bits() -> UInt64 { random.next() }
    func pick(_ range: ClosedRange<Int>) -> Int { range.lowerBound + Int(bits() % UInt64(range.count)) }
    func pick<T>(from items: [T]) -> T? { items.isEmpty ? nil : items[pick(0...items.count - 1)] }
    func chance(_ perCent: Int) -> Bool { pick(0...99) < perCent }

    func enqueue(_ job: consuming ExecutorJob) { ready.append(UnownedJob(job)) }

    @discardableResult
    func spawn(_ body: @escaping @Sendable () async -> Void) -> Task<Void, Never> {
        Task(executorPreference: self, operation: body)
    }

    /// Errors: `CancellationError`.
    func sleep(until instant: Duration) async throws {
        try Task.checkCancellation()
        timerCount += 1
        let (id, at) = (timerCount, max(instant, now))
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { wake in
                var index = 0
                while index < timers.count, timers[index].at <= at { index += 1 }
                timers.insert(Timer(id: id, at: at, wake: wake), at: index)
            }
        } onCancel: {
            guard let index = timers.firstIndex(where: { $0.id == id }) else { return }
            timers.remove(at: index).wake.resume(throwing: CancellationError())
        }
    }

    /// Returns early if the task is cancelled.
    func sleep(milliseconds: Int) async { try? await sleep(until: now + .milliseconds(milliseconds)) }

    /// Cancels an operation after a time, and then throws ``ErrorCode/deadline``.
    func limit<T: Sendable>(_ limit: Duration, _ operation: @escaping @Sendable () async throws -> T) async throws -> T
    {
        try await withThrowingTaskGroup(of: T.self) { group in
            group.addTask { try await operation() }
            group.addTask { [self] in
                try await sleep(until: now + limit)
                throw CoveyError(.deadline, "no reply")
            }
            defer { group.cancelAll() }
            guard let first = try await group.next() else { throw CancellationError() }
            return first
        }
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

/// A monotonic clock on ``VirtualTime``, which may run fast or slow, or stop.
struct SimulatedClock: Clock {
    let time: VirtualTime
    var read: @Sendable () -> Duration
    /// No sleeper wakes before this virtual time.
    var stalledUntil: @Sendable () -> Duration

    var now: ManualClock.Instant { Self.start.advanced(by: read()) }
    var minimumResolution: Duration { .milliseconds(1) }

    func sleep(until deadline: ManualClock.Instant, tolerance: Duration?) async throws {
        repeat {
            // A clock is at most 10 % fast, so this never oversleeps by more than a millisecond.
            let left = Int64(Double((deadline.offset - read()).wholeMilliseconds) / (isExact ? 1 : 1.1))
            try await time.sleep(until: max(time.now + .milliseconds(left + 1), stalledUntil()))
        } while read() < deadline.offset || time.now < stalledUntil()
    }

    private var isExact: Bool { read() <= time.now }
    private static let start = ManualClock().now
}
