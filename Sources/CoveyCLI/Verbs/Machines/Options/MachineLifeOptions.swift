internal import ArgumentParser
internal import CoveyAPI
internal import CoveyModel

extension HealthAction: ExpressibleByArgument {}

/// `stop` or `stay-down`.
struct HostShutdownArgument: ExpressibleByArgument, Sendable {
    let text: String

    init?(argument: String) { text = argument }

    static var allValueStrings: [String] { HostShutdownAction.allCases.map(\.rawValue) }

    /// Errors: what cannot be done, and why.
    var action: HostShutdownAction { get throws(CoveyError) { try HostShutdownAction(text: text) } }
}

/// `exec:COMMAND`, `tcp:PORT`, `http:PORT/PATH`; for a machine that exists, `none` too.
struct HealthArgument: ExpressibleByArgument, Sendable {
    /// Nil is none.
    let action: Probe.Action?

    init?(argument: String) {
        if argument == "none" {
            action = nil
            return
        }
        guard let action = Probe.Action(argument) else { return nil }
        self.action = action
    }

    static var allValueStrings: [String] { ["exec:COMMAND", "tcp:PORT", "http:PORT/PATH", "none"] }
}

/// A duration, or `none`.
struct TimeOrNone: ExpressibleByArgument, Sendable {
    /// Nil is none.
    let duration: Duration?

    init?(argument: String) {
        if argument == "none" {
            duration = nil
            return
        }
        guard let duration = Duration(text: argument), duration > .zero else { return nil }
        self.duration = duration
    }
}

/// The numbers of a check of health, and what follows from it.
struct HealthOptions: ParsableArguments, Sendable {
    @Option(help: "The health check, instead of the image's: exec:COMMAND, tcp:PORT, http:PORT/PATH, or none.")
    var health: HealthArgument?

    @Option(name: .customLong("health-period"), help: "From one attempt to the next (10s).")
    var period: DurationArgument?

    @Option(name: .customLong("health-timeout"), help: "How long one attempt may take (5s).")
    var timeout: DurationArgument?

    @Option(name: .customLong("health-start-period"), help: "How long at first failures do not count (0s).")
    var startPeriod: DurationArgument?

    @Option(name: .customLong("health-failures"), help: "Failures in a row until it is not well (3).")
    var failures: Int?

    @Option(name: .customLong("health-successes"), help: "Successes in a row until it is well (1).")
    var successes: Int?

    @Option(name: .customLong("health-action"), help: "What happens then: none, or restart with back-off.")
    var then: HealthAction?

    /// Puts them into a request: as its own check, or as changes to the image's.
    func apply(to request: inout MachineRequest) throws {
        if let change = self.change(), change.action != nil {
            request.health = try change.applied(to: nil)
        } else if let change = self.change() {
            request.imageHealth = change.isRemoved ? .removal : change
        }
    }

    /// What they change; nil where none is there.
    func change() -> HealthChange? {
        var change = HealthChange()
        if let health {
            change.isRemoved = health.action == nil
            change.action = health.action
        }
        change.period = period?.duration
        change.timeout = timeout?.duration
        change.startPeriod = startPeriod?.duration
        change.failures = failures
        change.successes = successes
        change.then = then
        return change.isEmpty ? nil : change
    }
}

/// What `run` and `vm create` say of when a machine ends and starts.
struct MachineLifeOptions: ParsableArguments, Sendable {
    @Option(help: "The daemon deletes it so long after it was made, such as 2h.")
    var ttl: TimeOrNone?

    @Option(
        name: .customLong("idle-stop"),
        help: "The daemon stops it when for so long nobody used it and it did next to nothing, such as 30m.")
    var idleStop: TimeOrNone?

    @Flag(name: .customLong("start-at-boot"), help: "Start it each time that the host has booted.")
    var startAtBoot = false

    @Option(
        name: .customLong("on-host-shutdown"),
        help: "When the host goes down: stop (it comes back where it ran; the default) or stay-down.")
    var onHostShutdown: HostShutdownArgument?

    /// Puts them into a request.
    func apply(to request: inout MachineRequest) throws {
        request.ttl = ttl?.duration
        request.idleStop = idleStop?.duration
        request.startAtBoot = startAtBoot
        request.onHostShutdown = try onHostShutdown?.action
    }
}

/// What `vm set` says of the same.
struct MachineLifeChangeOptions: ParsableArguments, Sendable {
    @OptionGroup var health: HealthOptions

    @Option(help: "The daemon deletes it so long from now, such as 2h; none takes that back.")
    var ttl: TimeOrNone?

    @Option(
        name: .customLong("idle-stop"),
        help: "The daemon stops it when for so long nobody used it and it did next to nothing; none takes that back.")
    var idleStop: TimeOrNone?

    @Flag(
        name: .customLong("start-at-boot"), inversion: .prefixedNo,
        help: "Start it each time that the host has booted, or not.")
    var startAtBoot: Bool?

    @Option(
        name: .customLong("on-host-shutdown"),
        help: "When the host goes down: stop (it comes back where it ran) or stay-down.")
    var onHostShutdown: HostShutdownArgument?

    /// The change that they mean.
    func change() throws -> MachineLifeChange {
        var change = MachineLifeChange()
        change.health = health.change()
        if let ttl { change.expiry = ttl.duration.map { .after($0) } ?? .never }
        if let idleStop { change.idleStop = idleStop.duration.map { .after($0) } ?? .never }
        change.startAtBoot = startAtBoot
        change.onHostShutdown = try onHostShutdown?.action
        return change
    }
}
