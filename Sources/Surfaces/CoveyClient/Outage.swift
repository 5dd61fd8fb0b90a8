internal import Synchronization

/// Tracks how long the daemon has been unreachable. All calls of a client share it, so that their waits do not add up.
final class Outage: Sendable {
    private let start = Mutex<ContinuousClock.Instant?>(nil)

    /// Records a lost connection, and returns the time since the first one of this outage.
    @discardableResult
    func record() -> Duration {
        start.withLock { start in
            let first = start ?? ContinuousClock.now
            start = first
            return first.duration(to: .now)
        }
    }

    /// The daemon has responded.
    func end() { start.withLock { $0 = nil } }
}
