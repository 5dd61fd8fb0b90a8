/// What a daemon tells its guard about the fence deadline. Instants are on `CLOCK_BOOTTIME`.
package enum FenceChange: Hashable, Sendable {
    /// A heartbeat was committed under an epoch.
    case extend(epoch: String, until: Duration)
    /// The node is about to promise a shorter time.
    case shorten(until: Duration)
    /// The deadline applies to a process, which need not exist yet.
    case cover(String)
    /// It no longer does.
    case release(String)
}
