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

extension Covey_V1_MachineSpec {
    mutating func set(life model: MachineSpec) {
        if let health = model.health { self.health = Covey_V1_HealthCheck(health) }
        if let instant = model.expiresAt { expiresAt = Google_Protobuf_Timestamp(instant) }
        if let idle = model.idleStopMilliseconds { idleStopMilliseconds = idle }
        startAtBoot = model.startAtBoot
        suspends = model.suspends
        startsCold = model.startsCold
        onHostShutdown = model.onHostShutdown.wire
        if let hold = model.hold {
            self.hold.boot = hold.boot
            self.hold.graceMilliseconds = hold.graceMilliseconds
        }
    }
}

extension MachineSpec {
    mutating func set(life message: Covey_V1_MachineSpec) throws(CoveyError) {
        if message.hasHealth { health = try HealthCheck(message.health, "spec.health") }
        if message.hasExpiresAt { expiresAt = try Timestamp(message.expiresAt) }
        if message.hasIdleStopMilliseconds { idleStopMilliseconds = message.idleStopMilliseconds }
        startAtBoot = message.startAtBoot
        suspends = message.suspends
        startsCold = message.startsCold
        onHostShutdown = try HostShutdownAction.optional(message.onHostShutdown, "spec.on_host_shutdown")
        if message.hasHold {
            hold = HostHold(boot: message.hold.boot, grace: .milliseconds(message.hold.graceMilliseconds))
        }
    }
}

extension Covey_V1_CreateVirtualMachineRequest {
    mutating func set(life model: MachineRequest) {
        if let health = model.health { self.health = Covey_V1_HealthCheck(health) }
        if let ttl = model.ttl { self.ttl = Google_Protobuf_Duration(milliseconds: ttl.wholeMilliseconds) }
        if let idle = model.idleStop { idleStop = Google_Protobuf_Duration(milliseconds: idle.wholeMilliseconds) }
        startAtBoot = model.startAtBoot
        onHostShutdown = model.onHostShutdown.wire
    }
}

extension MachineRequest {
    mutating func set(life message: Covey_V1_CreateVirtualMachineRequest) throws(CoveyError) {
        if message.hasHealth { health = try HealthCheck(message.health, "health") }
        if message.hasTtl { ttl = .milliseconds(try message.ttl.milliseconds("ttl")) }
        if message.hasIdleStop { idleStop = .milliseconds(try message.idleStop.milliseconds("idle_stop")) }
        startAtBoot = message.startAtBoot
        onHostShutdown = try HostShutdownAction.optional(message.onHostShutdown, "on_host_shutdown")
    }
}

extension Covey_V1_UpdateVirtualMachineRequest {
    mutating func set(life model: MachineLifeChange) {
        if let health = model.health { self.health = Covey_V1_HealthChange(health) }
        switch model.expiry {
        // An instant is the server's own, and never sent.
        case nil, .at: break
        case .never: ttl = Google_Protobuf_Duration(milliseconds: 0)
        case .after(let time): ttl = Google_Protobuf_Duration(milliseconds: time.wholeMilliseconds)
        }
        switch model.idleStop {
        case nil: break
        case .never: idleStop = Google_Protobuf_Duration(milliseconds: 0)
        case .after(let time): idleStop = Google_Protobuf_Duration(milliseconds: time.wholeMilliseconds)
        }
        if let startAtBoot = model.startAtBoot { self.startAtBoot = startAtBoot }
        onHostShutdown = model.onHostShutdown.wire
    }
}

extension MachineLifeChange {
    /// The value of a message. Errors: ``ErrorCode/invalid``.
    init(_ message: Covey_V1_UpdateVirtualMachineRequest) throws(CoveyError) {
        self.init()
        if message.hasHealth { health = try HealthChange(message.health) }
        if message.hasTtl {
            let ttl = try message.ttl.milliseconds("ttl")
            expiry = ttl == 0 ? .never : .after(.milliseconds(ttl))
        }
        if message.hasIdleStop {
            let idle = try message.idleStop.milliseconds("idle_stop")
            idleStop = idle == 0 ? .never : .after(.milliseconds(idle))
        }
        if message.hasStartAtBoot { startAtBoot = message.startAtBoot }
        onHostShutdown = try HostShutdownAction.optional(message.onHostShutdown, "on_host_shutdown")
        try check()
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
