package import CoveyModel

/// Decides what a node's heartbeats declare, and how long each lets its HA VMs run. It has no clock and does no I/O.
package struct FenceLease: Sendable {
    /// A planned outage.
    package struct Hold: Sendable {
        /// When it ends by the wall clock, which only tells one hold from another.
        package let end: Timestamp
        /// How long it lasts from now.
        package let remaining: Duration

        /// Nil if it is over.
        package init?(until end: Timestamp?, now: Timestamp) {
            guard let end, end > now else { return nil }
            (self.end, remaining) = (end, end.since(now))
        }
    }

    /// One heartbeat.
    package struct Attempt: Sendable {
        /// An instant before it was sent. Its reply may come arbitrarily late.
        package var sentAt: Duration
        /// The terms that it stores; nil if they are stored already.
        package let terms: FenceTerms?
        fileprivate let holdEnd: Timestamp?
        fileprivate let length: Duration

        /// The deadline once it is committed. With ``terms``, the guard's must be no later before it is sent.
        package var deadline: Duration { sentAt + length }
    }

    private let timeout: Duration
    private let resetDelay: Duration
    /// Whether the stored terms are known to be those for ``holdEnd``.
    private var isDeclared = false
    private var holdEnd: Timestamp?

    /// A lease that has declared nothing.
    ///
    /// - Parameter resetDelay: How long a watchdog may take after the deadline. The terms include it.
    package init(timeout: Duration, resetDelay: Duration = .zero) {
        (self.timeout, self.resetDelay) = (timeout, resetDelay)
    }

    /// The next heartbeat.
    package mutating func begin(during hold: Hold?, at now: Duration) -> Attempt {
        if isDeclared, hold?.end == holdEnd {
            return Attempt(sentAt: now, terms: nil, holdEnd: holdEnd, length: timeout)
        }
        isDeclared = false
        let terms = FenceTerms(timeout: timeout + resetDelay, hold: hold.map { $0.remaining + resetDelay } ?? .zero)
        return Attempt(
            sentAt: now, terms: terms, holdEnd: hold?.end, length: max(terms.timeout, terms.hold) - resetDelay)
    }

    /// Notes that the latest heartbeat was committed.
    package mutating func committed(_ attempt: Attempt) { (isDeclared, holdEnd) = (true, attempt.holdEnd) }
}
