internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// Keeps a session with a run's guest agent for as long as it lives, and carries what it says to the worker.
final class GuestLink: Sendable {
    /// A new ``session`` is available.
    struct Connected: WorkerMessage {
        /// After an outage the guest's hello is stale, so the link reconnects instead.
        var isRetried: Bool { false }
    }

    private let connector: any GuestConnector
    private let socket: String
    private let clock: NodeClock
    private let latest = Mutex<(any GuestSession)?>(nil)
    private let stillness = Mutex(false)
    private let isGivenUp = Mutex(false)
    private let stillnessChanged = Signal()

    init(connector: any GuestConnector, socket: String, clock: NodeClock) {
        self.connector = connector
        self.socket = socket
        self.clock = clock
    }

    /// The newest session, for the worker that was told of it.
    var session: (any GuestSession)? { latest.withLock { $0 } }

    /// Ends a session that did not bring the guest what it needs. The next one comes a little later, and asks again.
    func giveUp(_ session: any GuestSession) async {
        isGivenUp.withLock { $0 = true }
        await session.close()
    }

    /// The guest stands still, or goes: while it stands still nobody asks it for anything.
    func pause(_ isPaused: Bool) {
        stillness.withLock { $0 = isPaused }
        stillnessChanged.notify()
    }

    private var isStill: Bool { stillness.withLock { $0 } }

    /// Waits until the guest goes, or the task is cancelled.
    private func untilAwake() async {
        let changes = stillnessChanged.subscribe()
        guard isStill else { return }
        for await _ in changes where !isStill { return }
    }

    /// Connects again and again until it is cancelled.
    func run(generation: Int64, mailbox: Mailbox<Envelope>) async {
        let backoff = Backoff(first: .milliseconds(50), ceiling: .seconds(10))
        var failures = 0
        while !Task.isCancelled {
            await untilAwake()
            do {
                let session = try await connector.connect(to: socket, deadline: .seconds(30))
                failures = 0
                latest.withLock { $0 = session }
                mailbox.post(Envelope(Connected(), run: generation))
                let end = await follow(session, generation: generation, mailbox: mailbox)
                let wasGivenUp = isGivenUp.withLock { given in
                    defer { given = false }
                    return given
                }
                if wasGivenUp || end?.code == .corrupt { failures += 4 }
                latest.withLock { $0 = nil }
                await session.close()
            } catch {
                failures += 1
            }
            do { try await clock.sleep(backoff.delay(attempt: failures)) } catch { return }
        }
    }

    /// Carries a session's events until its end, and keeps the guest's clock meanwhile. Returns why it ended.
    private func follow(
        _ session: any GuestSession, generation: Int64, mailbox: Mailbox<Envelope>
    ) async -> CoveyError? {
        await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { [clock] in
                // An emulated guest's clock runs by a measured rate: without help it is off by 100 ms within minutes. What
                // it was told first may have come late.
                var late = 1
                while true {
                    try await clock.sleep(late == 0 ? .seconds(60) : .seconds(5))
                    // A time that waits for a guest that stands still is old when it comes.
                    guard !self.isStill else { continue }
                    do {
                        late = try await self.keepClock(of: session, within: Self.promptly * (late + 1)) ? 0 : late + 1
                    } catch let error as CoveyError where error.code == .deadline { late += 1 }
                }
            }
            var end: CoveyError?
            for await event in session.events {
                mailbox.post(Envelope(event, run: generation))
                if case .ended(let error) = event { end = error }
            }
            group.cancelAll()
            return end
        }
    }

    /// What a guest that has time takes to answer, at most.
    private static let promptly = Duration.milliseconds(100)

    /// Sets the clock of a guest that answers within `limit`. One that others leave little time would take the time when
    /// that is long past. Returns whether it was set.
    private func keepClock(of session: any GuestSession, within limit: Duration) async throws -> Bool {
        let asked = clock.uptime()
        try await session.ping()
        guard clock.uptime() - asked < limit else { return false }
        try await session.setClock(clock.now())
        return clock.uptime() - asked < limit * 2
    }
}
