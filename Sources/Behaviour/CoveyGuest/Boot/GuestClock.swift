internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Corrects the guest's wall clock gradually, so that it does not jump while processes run.
enum GuestClock {
    /// A larger offset is stepped, as ntpd does: the kernel slews only 30 ms a minute. Source: adjtime(3).
    static let stepThreshold = Duration.milliseconds(128)

    /// The correction to slew; nil if the clock must be stepped.
    static func slew(from own: Timestamp, to host: Timestamp) -> timeval? {
        let offset = host.since(own)
        guard offset >= .zero - stepThreshold, offset <= stepThreshold else { return nil }
        return timeval(tv_sec: 0, tv_usec: Int(offset.wholeMilliseconds) * 1000)
    }

    /// Begins to slew towards the host's time. Returns false if the clock must be stepped.
    static func slew(to host: Timestamp) -> Bool {
        guard var delta = slew(from: wallClockTime(), to: host) else { return false }
        return adjtime(&delta, nil) == 0
    }
}
