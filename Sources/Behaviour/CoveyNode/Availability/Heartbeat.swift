package import CoveyModel
package import CoveyRepositories
internal import CoveySystem
package import Logging
internal import Synchronization

/// Moves the guard's fence deadline forward for as long as the store confirms this node's epoch.
package final class Heartbeat: Sendable {
    /// Starts the tasks that do not inherit the caller's executor. A simulation replaces it.
    package struct Scheduling: Sendable {
        typealias Commit = @Sendable () async throws -> Fencing.Beat?

        /// Runs the last heartbeat, after the cancellation; nil is the global executor.
        var executor: (any TaskExecutor)?
        /// Abandons a commit after a time.
        var limit: @Sendable (Duration, @escaping Commit) async throws -> Fencing.Beat? = { limit, commit in
            try await withDeadline(limit, "a heartbeat", operation: commit)
        }

        /// Uses the global executor and real time.
        package init() {}
    }

    /// How long HA VMs outlive a daemon that was stopped in order.
    package static let restartHold = Duration.seconds(120)

    /// Tells the guard.
    let fence: @Sendable (FenceChange) async throws -> Void
    private let node: NodeID
    private let fencing: Fencing
    private let timeout: Duration
    private let clock: NodeClock
    private let logger: Logger
    private let scheduling: Scheduling
    private let lease: Mutex<FenceLease>
    private let deadline = Mutex(Duration.zero)

    /// - Parameters:
    ///   - resetDelay: The timeout of the host's watchdog; zero without one.
    ///   - clock: Its uptime must be the guard's clock.
    package init(
        _ node: NodeID, fencing: Fencing, timeout: Duration, resetDelay: Duration = .zero, clock: NodeClock,
        logger: Logger,
        scheduling: Scheduling = Scheduling(), fence: @escaping @Sendable (FenceChange) async throws -> Void
    ) {
        self.node = node
        self.fencing = fencing
        self.timeout = timeout
        self.clock = clock
        self.logger = logger
        self.scheduling = scheduling
        self.fence = fence
        lease = Mutex(FenceLease(timeout: timeout, resetDelay: resetDelay))
    }

    /// Whether a VM that is started now would not be killed at once.
    var isValid: Bool { deadline.withLock { $0 } > clock.uptime() + timeout / 4 }

    /// Returns once the node's epoch has changed; its HA VMs are being killed then. When cancelled, it leaves a hold.
    package func run() async throws {
        var (holdEnd, isFailing): (Timestamp?, Bool) = (nil, false)
        do {
            while true {
                var pause = timeout / 4
                do {
                    guard let beat = try await send(until: holdEnd) else { break }
                    if beat.hold != holdEnd { pause = .zero }
                    (holdEnd, isFailing) = (beat.hold, false)
                } catch {
                    try Task.checkCancellation()
                    if !isFailing { logger.warning("heartbeats are failing", metadata: ["error": "\(error)"]) }
                    (pause, isFailing) = (timeout / 48, true)
                }
                try await clock.sleep(pause)
            }
        } catch {
            let end = clock.now().advanced(by: Self.restartHold)
            _ = await Task(executorPreference: scheduling.executor) { [self, holdEnd] in
                try await send(until: max(holdEnd ?? end, end))
            }.result
            throw error
        }
        logger.warning("this node's epoch has changed: it was fenced or removed, or the store was restored")
        deadline.withLock { $0 = .zero }
        try await fence(.shorten(until: .zero))
    }

    private func send(until holdEnd: Timestamp?) async throws -> Fencing.Beat? {
        let hold = FenceLease.Hold(until: holdEnd, now: clock.now())
        let attempt = lease.withLock { $0.begin(during: hold, at: clock.uptime()) }
        if attempt.terms != nil {
            deadline.withLock { $0 = min($0, attempt.deadline) }
            try await fence(.shorten(until: attempt.deadline))
        }
        let beat = try await scheduling.limit(timeout / 3) { [fencing, node] in
            try await fencing.beat(node, declaring: attempt.terms)
        }
        guard let beat else { return nil }
        try await fence(.extend(epoch: beat.epoch, until: attempt.deadline))
        lease.withLock { $0.committed(attempt) }
        deadline.withLock { $0 = max($0, attempt.deadline) }
        return beat
    }
}
