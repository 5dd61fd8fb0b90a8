package import CoveyModel
internal import SwiftProtobuf

extension HealthAction: WireEnumeration {
    package var wire: Covey_V1_HealthAction {
        switch self {
        case .tell: .none
        case .restart: .restart
        }
    }
}

extension ExpiryAction: WireEnumeration {
    package var wire: Covey_V1_ExpiryAction {
        switch self {
        case .delete: .delete
        case .suspend: .suspend
        case .stop: .stop
        }
    }
}

extension HostShutdownAction: WireEnumeration {
    package var wire: Covey_V1_HostShutdownAction {
        switch self {
        case .stop: .stop
        case .stayDown: .stayDown
        case .suspend: .suspend
        }
    }
}

extension Covey_V1_HealthCheck {
    /// The message of a check.
    package init(_ model: HealthCheck) {
        self.init()
        probe = Covey_V1_Probe(model.probe)
        action = model.action.wire
    }
}

extension HealthCheck {
    /// The value of a message. Errors: ``ErrorCode/invalid`` where it tries nothing.
    package init(_ message: Covey_V1_HealthCheck, _ field: String) throws(CoveyError) {
        self.init(
            try Probe(message.probe, "\(field).probe"),
            action: try HealthAction.optional(message.action, "\(field).action") ?? .tell)
    }
}

extension Covey_V1_HealthChange {
    init(_ model: HealthChange) {
        self.init()
        remove = model.isRemoved
        if let action = model.action {
            // Its numbers are said apart.
            let whole = Covey_V1_Probe(Probe(action))
            probe.action = whole.action
        }
        if let period = model.period { probe.periodMilliseconds = period.wholeMilliseconds }
        if let timeout = model.timeout { probe.timeoutMilliseconds = timeout.wholeMilliseconds }
        if let start = model.startPeriod { probe.startPeriodMilliseconds = start.wholeMilliseconds }
        if let failures = model.failures { probe.failures = Int64(failures) }
        if let successes = model.successes { probe.successes = Int64(successes) }
        action = model.then.wire
    }
}

extension HealthChange {
    init(_ message: Covey_V1_HealthChange) throws(CoveyError) {
        self.init()
        isRemoved = message.remove
        let probe = message.probe
        if probe.action != nil { action = try Probe(probe, "health.probe").action }
        if probe.hasPeriodMilliseconds { period = .milliseconds(probe.periodMilliseconds) }
        if probe.hasTimeoutMilliseconds { timeout = .milliseconds(probe.timeoutMilliseconds) }
        if probe.hasStartPeriodMilliseconds { startPeriod = .milliseconds(probe.startPeriodMilliseconds) }
        if probe.hasFailures { failures = try Int(wire: probe.failures, "health.probe.failures") }
        if probe.hasSuccesses { successes = try Int(wire: probe.successes, "health.probe.successes") }
        then = try HealthAction.optional(message.action, "health.action")
    }
}
