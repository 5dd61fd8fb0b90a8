internal import CoveyAPI
internal import CoveyModel
internal import Synchronization

/// Bounds the rate of each caller's calls, its open calls, and the failed logins from each address.
final class CallLimiter: Sendable {
    /// Counts as an open call until it is closed or released.
    final class Ticket: Sendable {
        private let release: Mutex<(@Sendable () -> Void)?>

        fileprivate init(_ release: @escaping @Sendable () -> Void) { self.release = Mutex(release) }
        deinit { close() }

        func close() { release.withLock { $0.take() }?() }
    }

    private struct State {
        var local: RateLimit
        var buckets = TokenBuckets()
        var open: [[String]: Int] = [:]
    }

    /// How long a call that streams its input waits for its turn. A client cannot repeat it without losing input.
    private static let longestQueue = Duration.seconds(10)

    private let state: Mutex<State>
    private let remote: RemoteLimits
    private let now: @Sendable () -> Duration
    private var failures: RateLimit { RateLimit(perSecond: 1, burst: Double(remote.failures)) }

    /// `now` is the time since some fixed instant.
    init(_ local: RateLimit, remote: RemoteLimits = RemoteLimits(), now: @escaping @Sendable () -> Duration) {
        state = Mutex(State(local: local))
        (self.remote, self.now) = (remote, now)
    }

    /// Changes the limit of the local socket's users.
    func change(_ limit: RateLimit) { state.withLock { $0.local = limit } }

    /// Admits a call. Open calls are counted for each method, so that no kind of stream keeps others out.
    ///
    /// Errors: ``Throttled``.
    func admit(_ caller: Caller, _ kind: MethodRule.Class, method: String = "", streamsInput: Bool) async throws
        -> Ticket?
    {
        // The subjects of a tenant share a second limit, or more tokens would buy more calls.
        let tenant = caller.rights.flatMap { $0.permissions.isEmpty || $0.permissions[nil] != nil ? nil : "\($0.home)" }
        let shares = [("\(caller)", 1)] + (tenant.map { [("tenant \($0)", 2)] } ?? [])
        let ticket = caller.rights == nil ? nil : try open(shares, method, streamsInput)
        let rate = kind == .reads ? remote.reads : kind == .writes ? remote.writes : remote.sessions
        let wait = try state.withLock { state throws(Throttled) in
            let (now, isLocal) = (now(), caller.rights == nil)
            let buckets = shares.map { name, factor in
                isLocal ? (name, name, state.local) : (name, "\(kind) \(name)", RateLimit(configured: rate * factor))
            }
            var longest = Duration.zero
            for (name, key, limit) in buckets {
                let wait = state.buckets.wait(for: key, limit, at: now)
                longest = max(longest, wait)
                guard wait > (streamsInput ? Self.longestQueue : .zero) else { continue }
                let error = CoveyError(
                    .exhausted,
                    "\(name) exceeded the rate limit of \(Int(limit.perSecond)) \(isLocal ? "calls" : "\(kind)") per second",
                    remedy: "call less often, or raise \(isLocal ? "api.rate-limit" : "api.limits.\(kind)") in the "
                        + "daemon's configuration", retryable: true)
                throw Throttled(error: error, delay: streamsInput ? nil : wait)
            }
            for (_, key, limit) in buckets { state.buckets.take(key, limit, at: now) }
            return longest
        }
        if wait > .zero { try await Task.sleep(for: wait) }
        return ticket
    }

    /// Whether an address has used up its failed logins.
    func isLockedOut(_ address: String) -> Bool {
        state.withLock { $0.buckets.wait(for: "failures \(address)", failures, at: now()) > .zero }
    }

    /// Counts a failed login. Errors: ``Throttled`` if there have been too many.
    func noteFailure(from address: String) throws(Throttled) {
        guard isLockedOut(address) else {
            return state.withLock { $0.buckets.take("failures \(address)", failures, at: now()) }
        }
        let error = CoveyError(
            .exhausted, "too many calls from this address had no valid credential", remedy: "check the token",
            retryable: true)
        throw Throttled(error: error, delay: .seconds(1))
    }

    private func open(_ shares: [(name: String, factor: Int)], _ method: String, _ streamsInput: Bool) throws(Throttled)
        -> Ticket
    {
        try state.withLock { state throws(Throttled) in
            for (name, factor) in shares where state.open[[name, method], default: 0] >= remote.streams * factor {
                let error = CoveyError(
                    .exhausted,
                    "\(name) has \(remote.streams * factor) such calls open on this node, which is the limit",
                    remedy: "end some, or raise api.limits.streams in the daemon's configuration", retryable: true)
                throw Throttled(error: error, delay: streamsInput ? nil : .seconds(1))
            }
            for (name, _) in shares { state.open[[name, method], default: 0] += 1 }
        }
        return Ticket { [self] in
            state.withLock { state in
                for (name, _) in shares {
                    state.open[[name, method]] = state.open[[name, method]].flatMap { $0 > 1 ? $0 - 1 : nil }
                }
            }
        }
    }
}
