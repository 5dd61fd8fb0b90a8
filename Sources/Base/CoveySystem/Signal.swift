internal import Synchronization

/// Tells any number of waiters that something changed.
package final class Signal: Sendable {
    private struct State {
        var waiters: [UInt64: AsyncStream<Void>.Continuation] = [:]
        var next: UInt64 = 0
    }

    private let state = Mutex(State())

    /// A signal without waiters.
    package init() {}

    /// Wakes everybody.
    package func notify() {
        let waiters = state.withLock { Array($0.waiters.values) }
        for waiter in waiters { waiter.yield() }
    }

    /// Calls `check` now and after each ``notify()``, until it returns a value. Errors: ``ErrorCode/deadline``.
    package func wait<T: Sendable>(
        _ limit: Duration, _ what: String, clock: any Clock<Duration> = ContinuousClock(),
        until check: @escaping @Sendable () async throws -> T?
    ) async throws -> T {
        try await withDeadline(limit, what, clock: clock) { () async throws -> T in
            var changes = self.subscribe().makeAsyncIterator()
            repeat {
                if let value = try await check() { return value }
            } while await changes.next() != nil
            throw CancellationError()
        }
    }

    /// A stream that yields after each ``notify()`` (several may become one), from now on.
    package func subscribe() -> AsyncStream<Void> {
        let (stream, continuation) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
        let key = state.withLock { state in
            state.next += 1
            state.waiters[state.next] = continuation
            return state.next
        }
        continuation.onTermination = { [weak self] _ in
            self?.state.withLock { _ = $0.waiters.removeValue(forKey: key) }
        }
        return stream
    }
}
