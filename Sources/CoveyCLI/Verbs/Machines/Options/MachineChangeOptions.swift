internal import ArgumentParser
internal import CoveyModel

/// What `vm set` changes.
struct MachineChangeOptions: ParsableArguments, Sendable {
    @Option(help: "Virtual CPUs, from the next start on.")
    var cpus: Int?

    @Option(name: .shortAndLong, help: "Memory, such as 512M, from the next start on.")
    var memory: ByteCount?

    @Option(help: "Size of the root disk, such as 4G; it grows, with its file system, and never shrinks.")
    var disk: ByteCount?

    @Option(help: "A volume that it gets, as NAME:PATH or NAME:PATH:ro.")
    var volume: [VolumeMount] = []

    @Option(name: .customLong("no-volume"), help: "A volume that it loses; one in use is refused.")
    var noVolume: [String] = []

    @Option(help: "What happens after a crash: never, on-failure, on-failure:N or always.")
    var restart: RestartPolicy?

    @Option(name: [.long, .customShort("l")], help: "A label, as KEY=VALUE, or KEY- to take it away.")
    var label: [KeyChange] = []

    @Option(help: "What it is for; empty takes it away.")
    var description: String?

    @Option(
        name: [.long, .customShort("e")],
        help: "Environment of its programs from the next start on, as KEY=VALUE, or KEY- to take it away.")
    var env: [KeyChange] = []

    @Option(name: .customLong("stop-timeout"), help: "How long a stop may take before it is forced, such as 30s.")
    var stopTimeout: DurationArgument?

    @Option(help: "What it reaches outside: open, closed, RULE,… or network (what its networks say).")
    var egress: EgressChoice?

    @Option(
        name: [.customShort("p"), .long],
        help: "A port of the host that leads to it from now on, as [BIND:]HOST:GUEST[/udp], or ranges.")
    var publish: [PublishArgument] = []

    @Option(help: "A port of the host that does not any more, as [BIND:]HOST[/udp], or a range.")
    var unpublish: [UnpublishArgument] = []

    @Option(
        name: .customLong("network-limit"),
        help: "What each interface sends and receives in a second, as 10M[,burst=1M][,packets=N], or none.")
    var networkLimit: NetworkLimitArgument?

    @Option(
        name: .customLong("disk-limit"),
        help: "What each disk reads and writes in a second, as 50M[,burst=1M][,iops=N], or none.")
    var diskLimit: DiskLimitArgument?

    @Option(help: "Its networks in place of those it has, as NET[:ip=ADDRESS,ip6=ADDRESS,mac=MAC], or none.")
    var network: [NetworkArgument] = []

    @OptionGroup var life: MachineLifeChangeOptions

    /// The change that the options mean.
    func change() throws -> MachineChange {
        var change = MachineChange()
        change.egress = egress
        change.publish = publish.flatMap(\.ports)
        change.unpublish = unpublish.flatMap(\.ports)
        change.networkLimit = networkLimit?.limit
        change.diskLimit = diskLimit?.limit
        change.networks = try network.networks()
        change.cpus = cpus
        change.memory = memory
        change.disk = disk
        change.attach = volume
        change.detach = noVolume
        change.restart = restart
        (change.labels, change.removedLabels) = try label.changes("--label")
        change.description = description
        (change.environment, change.removedEnvironment) = try env.changes("--env")
        change.stopTimeout = stopTimeout?.duration
        change.life = try life.change()
        return change
    }
}

/// `KEY=VALUE`, or `KEY-`.
struct KeyChange: ExpressibleByArgument, Sendable {
    let key: String
    /// Nil takes it away.
    let value: String?

    init?(argument: String) {
        if let pair = KeyValue(argument: argument) {
            (key, value) = (pair.key, pair.value)
        } else if argument.hasSuffix("-"), argument.count > 1, !argument.contains("=") {
            (key, value) = (String(argument.dropLast()), nil)
        } else {
            return nil
        }
    }
}

extension [KeyChange] {
    /// What is set, and what is taken away, in the order in which it is written. Errors: one key in both.
    func changes(_ option: String) throws -> (set: [String: String], removed: [String]) {
        var set: [String: String] = [:]
        var removed: [String] = []
        for change in self {
            if let value = change.value {
                set[change.key] = value
            } else if !removed.contains(change.key) {
                removed.append(change.key)
            }
        }
        if let both = removed.first(where: { set[$0] != nil }) {
            throw ValidationError("\(option) \(both) is both set and removed")
        }
        return (set, removed)
    }
}
