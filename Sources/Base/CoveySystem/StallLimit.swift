internal import CoveyValues
internal import Synchronization

/// Runs an operation of any length. Errors: ``ErrorCode/deadline`` once it has reported no progress for `limit`.
///
/// Progress is sampled, so a stall is noticed after up to twice the limit.
package func withStallLimit<T: Sendable>(
    _ limit: Duration, _ what: String, clock: any Clock<Duration> = ContinuousClock(),
    operation: @escaping @Sendable (_ progressed: @escaping @Sendable () -> Void) async throws -> T
) async throws -> T {
    let progress = ProgressFlag()
    return try await withThrowingTaskGroup(of: T.self) { group in
        group.addTask { try await operation { progress.isSet.store(true, ordering: .relaxed) } }
        group.addTask {
            repeat { try await clock.sleep(for: limit) } while progress.isSet.exchange(false, ordering: .relaxed)
            throw CoveyError(.deadline, "\(what) made no progress for \(limit.text)")
        }
        defer { group.cancelAll() }
        guard let result = try await group.next() else { throw CancellationError() }
        return result
    }
}

private final class ProgressFlag: Sendable {
    let isSet = Atomic(false)
}
