/// How it is found out whether a machine is well, and what then happens.
package struct HealthCheck: Hashable, Codable, Sendable {
    /// What the guest's agent asks again and again.
    package var probe: Probe
    /// What happens to a machine that is not well.
    package var action: HealthAction

    /// Makes a check.
    package init(_ probe: Probe, action: HealthAction = .tell) {
        self.probe = probe
        self.action = action
    }

    /// A probe with the numbers that a check of health has where nothing else is said.
    package static func probe(_ action: Probe.Action) -> Probe { Probe(action, period: .seconds(10)) }
}

extension HealthCheck: CustomStringConvertible {
    /// For people: what is asked, how often, and what follows.
    package var description: String {
        let period = Duration.milliseconds(probe.periodMilliseconds).text
        let timeout = Duration.milliseconds(probe.timeoutMilliseconds).text
        let start =
            probe.startPeriodMilliseconds > 0
            ? ", start period \(Duration.milliseconds(probe.startPeriodMilliseconds).text)" : ""
        return "\(probe.action) every \(period) for \(timeout)\(start), \(probe.failures) failures, "
            + "\(probe.successes) successes, \(action.rawValue)"
    }
}

/// What happens to a machine that is not well.
package enum HealthAction: String, Codable, Sendable, CaseIterable {
    /// It is said.
    case tell = "none"
    /// The machine is started anew, with the back-off of crashes.
    case restart
}

/// What happens to a machine when its host goes down.
package enum HostShutdownAction: String, Codable, Sendable, CaseIterable {
    /// It is stopped in order, and comes back with the host where it ran.
    case stop
    /// It is stopped in order, and stays so.
    case stayDown = "stay-down"
    /// Its memory is kept, and it goes on with the host where it ran; where that cannot be, it is stopped in order.
    case suspend

    /// Reads a value. Errors: ``ErrorCode/invalid``.
    package init(text: String) throws(CoveyError) {
        guard let value = HostShutdownAction(rawValue: text) else {
            throw CoveyError(
                .invalid, "\"\(text)\" is not a valid host shutdown action",
                remedy: "use stop, suspend or stay-down")
        }
        self = value
    }
}

/// A host goes down: until it has booted again, no run of the machine is wanted.
package struct HostHold: Hashable, Codable, Sendable {
    /// The boot of the host that ends, as ``NodeStatus/bootID``.
    package var boot: String
    /// How long the guest may take to go down before it is forced, in milliseconds.
    package var graceMilliseconds: Int64

    /// Makes a hold.
    package init(boot: String, grace: Duration) {
        self.boot = boot
        graceMilliseconds = grace.wholeMilliseconds
    }
}

/// The bounds of what can be said of a machine's life.
package enum MachineLife {
    /// How long before its expiry a machine is said to expire.
    package static let expiryWarning = Duration.seconds(600)
    private static let longest: Int64 = 366 * 86_400_000

    /// Errors: ``ErrorCode/invalid`` if the duration given for `option` is out of range.
    package static func check(_ time: Duration, _ option: String) throws(CoveyError) {
        guard (1000...longest).contains(time.wholeMilliseconds) else {
            throw CoveyError(
                .invalid, "\(option) \(time.text) is out of range", remedy: "use 1s to 366d, such as 2h, or none")
        }
    }
}

extension MachineSpec {
    /// How long the guest may take to go down before it is forced.
    package var stopGrace: Duration {
        guard let hold else { return stopTimeout }
        return min(stopTimeout, .milliseconds(hold.graceMilliseconds))
    }
}

/// What happens to a VM when its time to live ends.
package enum ExpiryAction: String, Codable, Sendable, CaseIterable { case delete, suspend, stop }

extension MachineSpec {
    /// Whether the end of its time to live deletes it.
    package var isDeletedAtExpiry: Bool { onExpiry ?? .delete == .delete }

    /// Requests what ``onExpiry`` says. Returns false, and changes nothing, if that would delete a protected VM.
    @discardableResult
    package mutating func expire() -> Bool {
        if isDeletedAtExpiry, !markDeleted(because: .expired) { return false }
        if !isDeletedAtExpiry { expiresAt = nil }
        if wanted != .stopped, onExpiry == .suspend { (suspends, forceStop, startsCold) = (true, false, false) }
        wanted = .stopped
        return true
    }
}
