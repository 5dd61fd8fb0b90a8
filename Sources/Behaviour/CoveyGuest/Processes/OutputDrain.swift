/// Decides how long to wait for outputs that other processes hold open after the command has exited.
///
/// A filter, such as the `tee` of `exec > >(tee log)`, is waited for while it makes progress. Any other holder is a
/// background process, and gets only the grace period.
struct OutputDrain {
    /// What one check found.
    struct Observation {
        /// Whether an output waits for the host.
        var isBlocked = false
        /// Bytes of output since the command exited.
        var written: UInt64 = 0
        /// Bytes that the filters have not read yet; nil if there is no filter.
        var unread: Int?
    }

    enum Verdict: Equatable {
        case wait
        /// Only background processes are left.
        case finish
        /// A filter has stalled with so many bytes unread.
        case abandon(unread: Int)
    }

    /// The time between two checks.
    static let interval = Duration.milliseconds(250)
    /// The wait for a background process.
    static let grace = Duration.seconds(2)
    /// The wait for a filter that reads nothing, and for one that has read everything.
    static let stalledLimit = Duration.seconds(30)
    static let finishingLimit = Duration.seconds(10)
    /// A slow host extends the grace period only for this much output, since a background process may never stop.
    private static let mostExtending: UInt64 = 1 << 20

    private var graceLeft: Duration
    private var stalled = Duration.zero
    private var leastUnread = Int.max

    init(grace: Duration) { graceLeft = grace }

    /// To be called once per ``interval``.
    mutating func check(_ seen: Observation) -> Verdict {
        if !seen.isBlocked || seen.written > Self.mostExtending { graceLeft -= Self.interval }
        guard let unread = seen.unread else { return graceLeft > .zero ? .wait : .finish }
        if unread < leastUnread {
            (leastUnread, stalled) = (unread, .zero)
        } else if !seen.isBlocked {
            stalled += Self.interval
        }
        return stalled < (unread > 0 ? Self.stalledLimit : Self.finishingLimit) ? .wait : .abandon(unread: unread)
    }
}
