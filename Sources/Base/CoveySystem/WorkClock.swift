internal import Glibc

/// The clock of deadlines for work on this host: a VMM, a guest or a tool. It runs slower while the host is overloaded.
///
/// A process that gets a sixth of a core has six times as long. On an idle host it is the continuous clock.
package struct WorkClock: Clock {
    package typealias Instant = ContinuousClock.Instant

    /// A hang is found after at most this multiple of its limit.
    package static let mostSlowdown = 10.0

    /// Where the slowdown comes from.
    package enum Load: Sendable {
        case fixed(slowdown: Double)
        case measured
    }

    /// The daemon and the CLI measure it.
    @TaskLocal package static var load = Load.fixed(slowdown: 1)

    package init() {}

    package var now: Instant { .now }
    package var minimumResolution: Duration { ContinuousClock().minimumResolution }

    package func sleep(until deadline: Instant, tolerance: Duration?) async throws {
        let start = now
        let limit = start.duration(to: deadline)
        var left = limit
        repeat {
            // The load has no event; it is read only when a deadline is about to pass.
            try await Task.sleep(for: left, tolerance: tolerance)
            left = Self.remaining(of: limit, after: start.duration(to: now))
        } while left > .zero
    }

    /// The factor for the present load, from 1 to ``mostSlowdown``.
    package static var stretch: Double { min(max(slowdown, 1), mostSlowdown) }

    /// A limit for the present load, where the wait cannot be extended later.
    package static func stretched(_ limit: Duration) -> Duration { limit * stretch }

    /// How long to wait before asking again; zero if the limit has passed.
    package static func remaining(of limit: Duration, after elapsed: Duration) -> Duration {
        if elapsed < limit { return limit - elapsed }
        return max(min(stretched(limit) - elapsed, limit), .zero)
    }

    /// How many times longer work takes now.
    private static var slowdown: Double {
        if case .fixed(let fixed) = load { return fixed }
        return slowdown(loadAverage: (try? readText("/proc/loadavg")) ?? "", cpus: sysconf(Int32(_SC_NPROCESSORS_ONLN)))
    }

    /// The tasks that wait for a CPU or a disk, for each CPU: the last minute's average, or the present number if higher.
    static func slowdown(loadAverage text: String, cpus: Int) -> Double {
        let fields = text.split(separator: " ")
        guard fields.count >= 4, let average = Double(fields[0]), let running = Double(fields[3].prefix { $0 != "/" })
        else { return 1 }
        // The reader itself is running.
        return max(max(average, running - 1) / Double(max(cpus, 1)), 1)
    }
}

/// ``withDeadline(_:_:clock:operation:)`` on the ``WorkClock``.
package func withWorkDeadline<T: Sendable>(
    _ limit: Duration, _ what: @autoclosure () -> String, operation: @escaping @Sendable () async throws -> T
) async throws -> T {
    try await withDeadline(limit, what(), clock: WorkClock(), operation: operation)
}
