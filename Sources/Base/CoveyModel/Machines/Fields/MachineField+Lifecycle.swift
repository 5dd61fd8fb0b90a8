extension MachineField {
    /// Starting, stopping, expiry and health checks.
    static let lifecycle: [MachineField] = [
        restart, stopSignal, stopTimeout, ready, health, healthPeriod, healthTimeout, healthStartPeriod, healthFailures,
        healthSuccesses, healthAction, ttl, onExpiry, idle, idleStop, startAtBoot, onHostShutdown, noStart, cold, after,
    ]

    package static let restart = MachineField(
        "restart", flag: "restart", Codecs.restart, example: "on-failure:3",
        about: "Restart policy: never, on-failure[:N] or always.",
        standard: .text("never"),
        read: { $0.spec.restart }, create: { $0.restart = $1 }, update: { $0.restart = $1.new })

    package static let stopSignal = MachineField(
        "stopSignal", flag: "stop-signal", Codecs.signal.orUnset, example: "SIGINT",
        about: "Signal that stops the command (default: the image's, else SIGTERM).",
        standard: .unset,
        read: { $0.spec.runtime?.stopSignal }, create: { $0.runtimeOptions.stopSignal = $1 })

    package static let stopTimeout = MachineField(
        "stopTimeout", flag: "stop-timeout", Codecs.duration, example: "30s",
        about: "Time to wait for a graceful stop before killing (default: 10s).",
        standard: .text("10s"),
        read: { $0.spec.stopTimeout }, create: { $0.stopTimeout = $1 }, update: { $0.stopTimeout = $1.new })

    package static let ready = MachineField(
        "ready", flag: "ready", Codecs.ready, example: "http:80/",
        about: "Readiness check: image, agent, booted, exec:COMMAND, tcp:PORT or http:PORT/PATH.",
        standard: .text("image"),
        read: { $0.spec.ready == .probe ? $0.spec.readyProbe?.action.description : $0.spec.ready.rawValue },
        create: { ($0.ready, $0.readyProbe) = (ReadyCheck(rawValue: $1) ?? .probe, Probe($1)) })

    package static let health = MachineField(
        "health", flag: "health", Codecs.probe.orNone, example: "http:80/healthz",
        about: "Health check, replacing the image's: exec:COMMAND, tcp:PORT, http:PORT/PATH or none.",
        standard: .text("none"), diff: .text("health") { $0.health?.description },
        read: { $0.spec.health?.probe.action },
        create: { $0.imageHealth.orEmpty.setProbe($1) },
        update: { $0.life.health.orEmpty.setProbe($1.new) })

    package static let healthPeriod = MachineField(
        "healthPeriod", flag: "health-period", Codecs.duration, example: "30s",
        about: "Time between health checks (default: 10s).",
        standard: .text("10s"), diff: .elsewhere,
        read: { $0.spec.health.map { Duration.milliseconds($0.probe.periodMilliseconds) } },
        create: { $0.imageHealth.orEmpty.period = $1 },
        update: { $0.life.health.orEmpty.period = $1.new })

    package static let healthTimeout = MachineField(
        "healthTimeout", flag: "health-timeout", Codecs.duration, example: "2s",
        about: "Time limit for one health check (default: 5s).",
        standard: .text("5s"), diff: .elsewhere,
        read: { $0.spec.health.map { Duration.milliseconds($0.probe.timeoutMilliseconds) } },
        create: { $0.imageHealth.orEmpty.timeout = $1 },
        update: { $0.life.health.orEmpty.timeout = $1.new })

    package static let healthStartPeriod = MachineField(
        "healthStartPeriod", flag: "health-start-period", Codecs.duration, example: "1m",
        about: "Time after the start during which failures are ignored (default: 0s).",
        standard: .text("0s"), diff: .elsewhere,
        read: { $0.spec.health.map { Duration.milliseconds($0.probe.startPeriodMilliseconds) } },
        create: { $0.imageHealth.orEmpty.startPeriod = $1 },
        update: { $0.life.health.orEmpty.startPeriod = $1.new })

    package static let healthFailures = MachineField(
        "healthFailures", flag: "health-failures", Codecs.number(1...1000), example: "5",
        about: "Consecutive failures that mark the VM unhealthy (default: 3).",
        standard: .number(3), diff: .elsewhere,
        read: { $0.spec.health?.probe.failures },
        create: { $0.imageHealth.orEmpty.failures = $1 },
        update: { $0.life.health.orEmpty.failures = $1.new })

    package static let healthSuccesses = MachineField(
        "healthSuccesses", flag: "health-successes", Codecs.number(1...1000), example: "2",
        about: "Consecutive successes that mark the VM healthy (default: 1).",
        standard: .number(1), diff: .elsewhere,
        read: { $0.spec.health?.probe.successes },
        create: { $0.imageHealth.orEmpty.successes = $1 },
        update: { $0.life.health.orEmpty.successes = $1.new })

    package static let healthAction = MachineField(
        "healthAction", flag: "health-action", Codecs.choice(HealthAction.self), example: "restart",
        about: "Action for an unhealthy VM: none, or restart with back-off.",
        diff: .elsewhere,
        read: { $0.spec.health?.action },
        create: { $0.imageHealth.orEmpty.then = $1 },
        update: { $0.life.health.orEmpty.then = $1.new })

    package static let ttl = MachineField(
        "ttl", flag: "ttl", Codecs.duration.orNone, example: "2h",
        about: "Delete the VM this long after its creation, such as 2h, or none.",
        isExported: false, standard: .text("none"), diff: .text("expiresAt") { $0.expiresAt?.description },
        read: { $0.spec.expiresAt?.since($0.metadata.createdAt) }, create: { $0.ttl = $1 },
        update: { $0.life.expiry = $1.new.map { ExpiryChange.after($0) } ?? ExpiryChange.never })

    package static let onExpiry = MachineField(
        "onExpiry", flag: "on-expiry", Codecs.choice(ExpiryAction.self), example: "suspend",
        about: "Action when the TTL ends: delete (default), suspend or stop.",
        read: { $0.spec.onExpiry }, create: { $0.onExpiry = $1 }, update: { $0.life.onExpiry = $1.new })

    package static let idle = MachineField(
        "idle", flag: "idle", Codecs.duration.orNone, example: "10m",
        about: "Suspend the VM after it has been idle this long, such as 10m, or none. A connection wakes it.",
        standard: .text("none"),
        read: { $0.spec.idle },
        create: { $0.idle = $1 },
        update: { $0.life.idle = $1.new.map { IdleChange.after($0) } ?? .never })

    package static let idleStop = MachineField(
        "idleStop", flag: "idle-stop", Codecs.duration.orNone, example: "30m",
        about: "Stop the VM after it has been idle this long, such as 30m, or none.",
        standard: .text("none"),
        read: { $0.spec.idleStop },
        create: { $0.idleStop = $1 },
        update: { $0.life.idleStop = $1.new.map { IdleChange.after($0) } ?? .never })

    package static let startAtBoot = MachineField(
        "startAtBoot", flag: "start-at-boot", Codecs.flag, example: "true",
        about: "Start the VM whenever the host boots.",
        read: { $0.spec.startAtBoot }, create: { $0.startAtBoot = $1 }, update: { $0.life.startAtBoot = $1.new })

    package static let onHostShutdown = MachineField(
        "onHostShutdown", flag: "on-host-shutdown", Codecs.choice(HostShutdownAction.self), example: "stay-down",
        about: "Action at host shutdown: stop (default) or suspend until the next boot, or stay-down.",
        read: { $0.spec.onHostShutdown },
        create: { $0.onHostShutdown = $1 },
        update: { $0.life.onHostShutdown = $1.new })

    package static let noStart = MachineField(
        "noStart", flag: "no-start", Codecs.flag, example: "true",
        about: "Create the VM without starting it.",
        create: { $0.noStart = $1 })

    package static let cold = MachineField(
        "cold", flag: "cold", Codecs.flag, example: "true",
        about: "Boot the kernel instead of restoring a boot template.",
        create: { $0.cold = $1 })

    package static let after = MachineField(
        "after", flag: nil, Codecs.string.unordered, example: "db",
        about: "VMs of this stack that must be ready before this one is created.")
}

extension HealthChange? {
    /// Lets each health option add to the same change.
    fileprivate var orEmpty: HealthChange {
        get { self ?? HealthChange() }
        set { self = newValue }
    }
}
