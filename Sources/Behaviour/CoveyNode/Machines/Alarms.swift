internal import Synchronization

/// The two timers that wake a worker.
final class Alarms: Sendable {
    private struct State {
        var retry: (at: Duration, task: Task<Void, Never>)?
        var scheduled: (at: Duration, task: Task<Void, Never>)?
        var earliest: Duration?
    }

    private let clock: NodeClock
    private let fire: @Sendable () -> Void
    private let state = Mutex(State())

    init(clock: NodeClock, fire: @escaping @Sendable () -> Void) {
        self.clock = clock
        self.fire = fire
    }

    /// Wakes the worker after a delay. It replaces the previous call.
    func wake(after delay: Duration) {
        let instant = clock.uptime() + delay
        state.withLock { state in
            if state.retry?.at == instant, delay > .zero { return }
            state.retry?.task.cancel()
            state.retry = (instant, timer(delay))
        }
    }

    /// Wakes the worker no later than an instant of the monotonic clock. A hook repeats the call in every turn.
    func wake(by instant: Duration) { state.withLock { $0.earliest = min($0.earliest ?? instant, instant) } }

    /// Whether a timer is still to fire.
    var isSet: Bool {
        let now = clock.uptime()
        return state.withLock { $0.scheduled != nil || $0.retry.map { $0.at > now } == true }
    }

    func beginTurn() { state.withLock { $0.earliest = nil } }

    /// Sets the timer for this turn's earliest ``wake(by:)``.
    func endTurn() {
        let now = clock.uptime()
        state.withLock { state in
            if let at = state.scheduled?.at, at == state.earliest, at > now { return }
            state.scheduled?.task.cancel()
            state.scheduled = state.earliest.map { ($0, timer($0 - now)) }
        }
    }

    func cancel() {
        state.withLock { state in
            state.retry?.task.cancel()
            state.scheduled?.task.cancel()
        }
    }

    private func timer(_ delay: Duration) -> Task<Void, Never> {
        Task { [clock, fire] in
            do { try await clock.sleep(max(delay, .milliseconds(1))) } catch { return }
            fire()
        }
    }
}
