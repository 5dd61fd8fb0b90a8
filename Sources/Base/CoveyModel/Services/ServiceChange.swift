/// The settings of a service that replace no replica. Nil keeps the present value or the default.
package struct ServiceSettings: Hashable, Sendable {
    package var replicas: Int?
    package var minReady: Duration?
    package var progressDeadline: Duration?
    package var drainTimeout: Duration?

    package init() {}

    /// All that a service has.
    package init(of spec: ServiceSpec) {
        replicas = spec.replicas
        minReady = spec.minReady
        progressDeadline = spec.progressDeadline
        drainTimeout = spec.drainTimeout
    }

    /// Errors: ``ErrorCode/invalid`` for a value out of range.
    package func apply(to spec: inout ServiceSpec) throws(CoveyError) {
        if let replicas {
            guard (0...ServiceSpec.mostReplicas).contains(replicas) else {
                throw CoveyError(
                    .invalid, "\(replicas) replicas are out of range", remedy: "use 0 to \(ServiceSpec.mostReplicas)")
            }
            spec.replicas = replicas
        }
        try Self.set(&spec.minReadyMilliseconds, to: minReady, "--min-ready")
        try Self.set(
            &spec.progressDeadlineMilliseconds, to: progressDeadline, "--progress-deadline", least: .seconds(1))
        try Self.set(&spec.drainTimeoutMilliseconds, to: drainTimeout, "--drain-timeout")
    }

    private static func set(_ target: inout Int64, to time: Duration?, _ option: String, least: Duration = .zero)
        throws(CoveyError)
    {
        guard let time else { return }
        guard (least...(.seconds(86400))).contains(time) else {
            throw CoveyError(.invalid, "\(option) \(time.text) is out of range", remedy: "use \(least.text) to 24h")
        }
        target = time.wholeMilliseconds
    }
}

/// An update of a service. What is nil or empty stays.
package struct ServiceChange: Hashable, Sendable {
    package var settings = ServiceSettings()
    /// Replaces the whole template, before the changes below.
    @Boxed package var template: MachineRequest?
    /// Changes any options by their stack keys, before the changes below.
    package var patch = MachinePatch()
    package var image: String?
    /// The whole command, with its entrypoint.
    package var command: [String] = []
    package var ready: ReadyCheck?
    package var readyProbe: Probe?
    /// They replace the files at the same paths.
    package var files: [MachineFile] = []
    @Boxed package var machine = MachineChange()
    /// Whether the replicas are replaced even if the template stays the same.
    package var force = false

    package init() {}
}
