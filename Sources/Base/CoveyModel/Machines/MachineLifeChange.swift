/// What is changed of when a machine that exists ends, starts and counts as well; what is nil stays.
package struct MachineLifeChange: Hashable, Sendable {
    /// How it is found out whether it is well.
    package var health: HealthChange?
    /// When it is deleted.
    package var expiry: ExpiryChange?
    /// After how long without use it is stopped.
    package var idleStop: IdleChange?
    /// After how long without use it sleeps.
    package var idle: IdleChange?
    /// Whether it is started with its host.
    package var startAtBoot: Bool?
    /// What happens when its host goes down.
    package var onHostShutdown: HostShutdownAction?
    /// What happens when its time to live ends.
    package var onExpiry: ExpiryAction?
    /// How it fails over.
    package var availability = AvailabilityChange()

    /// A change of nothing.
    package init() {}

    /// Whether nothing is changed.
    package var isEmpty: Bool { self == MachineLifeChange() }

    /// The change as it is carried out at a time: what counts from now on has its instant.
    package func resolved(at now: Timestamp) -> MachineLifeChange {
        guard case .after(let time) = expiry else { return self }
        var change = self
        change.expiry = .at(now.advanced(by: time))
        return change
    }

    /// Errors: ``ErrorCode/invalid`` for times that no machine can have.
    package func check() throws(CoveyError) {
        if case .after(let time) = expiry { try MachineLife.check(time, "--ttl") }
        if case .after(let time) = idleStop { try MachineLife.check(time, "--idle-stop") }
        if case .after(let time) = idle { try MachineLife.check(time, "--idle") }
    }

    /// Applies it, once it is resolved. Errors: ``ErrorCode/invalid`` for what no machine can have.
    package func apply(to spec: inout MachineSpec) throws(CoveyError) {
        if let health { spec.health = try health.applied(to: spec.health) }
        if expiry != nil, let pending = spec.pendingTTL.take() { spec.onExpiry = pending.action }
        switch expiry {
        case nil: break
        case .never: spec.expiresAt = nil
        case .at(let instant): spec.expiresAt = instant
        case .after: throw CoveyError(.internalError, "a time to live was not resolved")
        }
        switch idleStop {
        case nil: break
        case .never: spec.idleStopMilliseconds = nil
        case .after(let time): spec.idleStopMilliseconds = time.wholeMilliseconds
        }
        switch idle {
        case nil: break
        case .never: spec.idleMilliseconds = nil
        case .after(let time): spec.idleMilliseconds = time.wholeMilliseconds
        }
        if let startAtBoot { spec.startAtBoot = startAtBoot }
        if let onHostShutdown { spec.onHostShutdown = onHostShutdown }
        if let onExpiry {
            spec.onExpiry = onExpiry
            spec.pendingTTL?.action = onExpiry
        }
        availability.apply(to: &spec)
        if !availability.isEmpty { try spec.checkAvailability() }
    }
}

extension MachineLifeChange: CustomStringConvertible {
    /// Tells it from another change.
    package var description: String {
        var parts: [String] = []
        if let health { parts.append("health \(health)") }
        if let expiry { parts.append("ttl \(expiry)") }
        if let idleStop { parts.append("idle stop \(idleStop)") }
        if let idle { parts.append("idle \(idle)") }
        if let startAtBoot { parts.append("start at boot \(startAtBoot)") }
        if let onHostShutdown { parts.append("on host shutdown \(onHostShutdown.rawValue)") }
        if let onExpiry { parts.append("on expiry \(onExpiry.rawValue)") }
        if !availability.isEmpty { parts.append("availability \(availability)") }
        return parts.joined(separator: ", ")
    }
}

/// When a machine is deleted.
package enum ExpiryChange: Hashable, Sendable, CustomStringConvertible {
    /// Never by itself.
    case never
    /// So long from now.
    case after(Duration)
    /// At this instant.
    case at(Timestamp)

    /// For people, and for telling it from another.
    package var description: String {
        switch self {
        case .never: "none"
        case .after(let time): time.text
        case .at(let instant): "\(instant)"
        }
    }
}

/// After how long without use a machine is stopped, or sleeps.
package enum IdleChange: Hashable, Sendable, CustomStringConvertible {
    /// Never by itself.
    case never
    /// After so long.
    case after(Duration)

    /// For people, and for telling it from another.
    package var description: String {
        switch self {
        case .never: "none"
        case .after(let time): time.text
        }
    }
}

/// What is changed of how it is found out whether a machine is well; what is nil stays.
package struct HealthChange: Hashable, Sendable {
    /// Whether nothing is found out any more; then all else is nil.
    package var isRemoved = false
    /// What is tried.
    package var action: Probe.Action?
    /// From the end of one attempt to the next.
    package var period: Duration?
    /// How long one attempt may take.
    package var timeout: Duration?
    /// How long after the start failures do not count.
    package var startPeriod: Duration?
    /// Failed attempts in a row that make it a failure.
    package var failures: Int?
    /// Successful attempts in a row that make it a success.
    package var successes: Int?
    /// What happens to a machine that is not well.
    package var then: HealthAction?

    /// A change of nothing.
    package init() {}

    /// Whether nothing is changed.
    package var isEmpty: Bool { self == HealthChange() }

    /// Sets the probe; nil removes the health check.
    package mutating func setProbe(_ probe: Probe.Action?) { (action, isRemoved) = (probe, probe == nil) }

    /// The check that follows from one, or from none. Errors: ``ErrorCode/invalid``.
    package func applied(to old: HealthCheck?) throws(CoveyError) -> HealthCheck? {
        if isRemoved {
            guard self == HealthChange.removal else {
                throw CoveyError(.invalid, "a health check cannot be removed and changed at the same time")
            }
            return nil
        }
        guard var check = old ?? action.map({ HealthCheck(HealthCheck.probe($0)) }) else {
            throw CoveyError(
                .invalid, "the VM has no health check to configure",
                remedy: "add one: --health exec:COMMAND, tcp:PORT or http:PORT/PATH")
        }
        check.probe.action = action ?? check.probe.action
        check.probe.periodMilliseconds = period?.wholeMilliseconds ?? check.probe.periodMilliseconds
        check.probe.timeoutMilliseconds = timeout?.wholeMilliseconds ?? check.probe.timeoutMilliseconds
        check.probe.startPeriodMilliseconds = startPeriod?.wholeMilliseconds ?? check.probe.startPeriodMilliseconds
        check.probe.failures = failures ?? check.probe.failures
        check.probe.successes = successes ?? check.probe.successes
        check.action = then ?? check.action
        try check.probe.check()
        return check
    }

    /// The change that takes the check away.
    package static var removal: HealthChange {
        var change = HealthChange()
        change.isRemoved = true
        return change
    }
}

extension HealthChange: CustomStringConvertible {
    /// Tells it from another change.
    package var description: String {
        if isRemoved { return "none" }
        let times = [period, timeout, startPeriod].map { $0?.text ?? "-" }
        let counts = [failures, successes].map { $0.map(String.init) ?? "-" }
        return ([action?.description ?? "-"] + times + counts + [then?.rawValue ?? "-"]).joined(separator: " ")
    }
}
