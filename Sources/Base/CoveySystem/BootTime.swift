internal import Glibc

/// The time since the host booted, suspends included. All processes of a host share it.
package func bootTime() -> Duration {
    var time = timespec()
    // It fails only for an unknown clock or a bad pointer.
    _ = clock_gettime(CLOCK_BOOTTIME, &time)
    return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
}
