/// A time to live that begins when its VM runs.
package struct PendingTTL: Hashable, Codable, Sendable {
    /// The least time that a VM with a pending TTL has to start.
    fileprivate static let startLimit = Duration.seconds(120)

    package var milliseconds: Int64
    /// The VM's ``MachineSpec/onExpiry`` from then on.
    package var action: ExpiryAction?

    package init(_ time: Duration, action: ExpiryAction?) {
        milliseconds = time.wholeMilliseconds
        self.action = action
    }
}

extension MachineSpec {
    /// Sets the expiry. With a pending TTL it only bounds the start.
    package mutating func setTTL(_ time: Duration, at now: Timestamp) {
        expiresAt = now.advanced(by: pendingTTL == nil ? time : max(time, PendingTTL.startLimit))
    }

    /// Gives a VM that has data a new TTL. A start that takes too long suspends it, and never deletes it.
    package mutating func restartTTL(_ time: Duration, action: ExpiryAction?, at now: Timestamp) {
        pendingTTL = PendingTTL(time, action: action)
        onExpiry = .suspend
        setTTL(time, at: now)
    }

    /// Keeps the rest of the TTL for the next run, or for this one if the stop or suspend fails.
    package mutating func pauseTTL(at now: Timestamp) {
        guard let expiresAt else { return }
        pendingTTL = pendingTTL ?? PendingTTL(max(expiresAt.since(now), .seconds(60)), action: onExpiry)
        // The expiry stays, because a node of an older version ignores the pending TTL.
        onExpiry = suspends ? .suspend : .stop
    }

    /// Starts the pending TTL, unless the VM is about to stop.
    package mutating func beginTTL(at now: Timestamp) {
        guard wanted == .running, let pending = pendingTTL.take() else { return }
        expiresAt = now.advanced(by: .milliseconds(pending.milliseconds))
        onExpiry = pending.action
    }
}
