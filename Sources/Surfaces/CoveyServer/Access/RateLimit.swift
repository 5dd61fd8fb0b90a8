/// How many calls a caller may make.
package struct RateLimit: Hashable, Sendable {
    /// Calls a second in the long run.
    package var perSecond: Double
    /// Calls at once after a rest.
    package var burst: Double

    /// Makes a limit; the default only stops a loop gone wild.
    package init(perSecond: Double = 1000, burst: Double = 2000) {
        self.perSecond = perSecond
        self.burst = burst
    }

    /// The limit of `api.rate-limit`: so many a second, and twice as many at once after a rest.
    package init(configured: Int) { self.init(perSecond: Double(configured), burst: Double(configured) * 2) }
}

/// A token bucket for each key. Those that are full are dropped, so keys that come and go need no memory.
package struct TokenBuckets: Sendable {
    /// When each bucket is full again.
    private var full: [String: Duration] = [:]
    private var nextSweep = 1024

    /// Full buckets.
    package init() {}

    /// How many are kept.
    package var count: Int { full.count }

    /// How long it takes until a bucket has a token, from a time since some fixed instant; zero if it has one.
    package func wait(for key: String, _ limit: RateLimit, at now: Duration) -> Duration {
        max(.zero, (full[key] ?? now) - now - .seconds(1 / limit.perSecond) * (Int(limit.burst) - 1))
    }

    /// Takes a token, if need be one that is yet to come.
    package mutating func take(_ key: String, _ limit: RateLimit, at now: Duration) {
        full[key] = max(full[key] ?? now, now) + .seconds(1 / limit.perSecond)
        guard full.count >= nextSweep else { return }
        full = full.filter { $0.value > now }
        nextSweep = max(1024, 2 * full.count)
    }
}
