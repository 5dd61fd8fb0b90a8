internal import ArgumentParser
internal import CoveyModel

/// Where a VM or a task may run.
struct SchedulingOptions: ParsableArguments, Sendable {
    @Option(.node) var node: String?
    @Option(.nodeLabels, note: "Use KEY=VALUE.") var nodeLabel: [KeyValue] = []
    @Option(.tolerations) var tolerate: [String] = []
    @Option(.strategy) var strategy: PlacementStrategy?
    @Option(.spread) var spread: [GroupRule] = []
    @Option(.colocate) var colocate: [GroupRule] = []
    @Option(.priority) var priority: Int?
    @Flag(.preemptible) var preemptible = false

    var placement: Placement {
        var placement = Placement()
        placement.node = node
        placement.nodeLabels = nodeLabel.isEmpty ? nil : nodeLabel.map
        placement.tolerations = tolerate
        placement.strategy = strategy
        placement.spread = spread
        placement.colocate = colocate
        placement.priority = priority
        placement.preemptible = preemptible
        return placement
    }
}

/// Where a VM may run, and what happens when its node is lost.
struct PlacementOptions: ParsableArguments, Sendable {
    @OptionGroup var scheduling: SchedulingOptions
    @Option(.onPartition) var onPartition: PartitionPolicy?
    @Flag(name: .customLong("ha"), help: "Restart the VM on another node if its node is lost: --on-partition stop.")
    var isHighlyAvailable = false
    @Option(.replicate) var replicate: TimeOrNone?
    @Option(.maxReplicaAge) var maxReplicaAge: TimeOrNone?

    /// Whether a failover would lose the VM's disk.
    var restartsFromImage: Bool { placement.onPartition == .stop && placement.replicateMilliseconds == nil }

    func validate() throws {
        if isHighlyAvailable, onPartition == .keep { throw ValidationError("--ha contradicts --on-partition keep") }
    }

    var placement: Placement {
        var placement = scheduling.placement
        placement.onPartition = isHighlyAvailable ? .stop : onPartition
        placement.replicateMilliseconds = replicate?.duration?.wholeMilliseconds
        placement.maxReplicaAgeMilliseconds = maxReplicaAge?.duration?.wholeMilliseconds
        return placement
    }
}

/// The failover options of `vm set`.
struct AvailabilityOptions: ParsableArguments, Sendable {
    @Option(.onPartition) var onPartition: PartitionPolicy?
    @Flag(
        name: .customLong("ha"), inversion: .prefixedNo,
        help: "Restart the VM on another node if its node is lost. --no-ha also ends its replication.")
    var isHighlyAvailable: Bool?
    @Option(.replicate, note: "Use none to end that.") var replicate: TimeOrNone?
    @Option(.maxReplicaAge) var maxReplicaAge: TimeOrNone?

    private var implied: PartitionPolicy? { isHighlyAvailable.map { $0 ? .stop : .keep } }

    func validate() throws {
        guard let implied, let onPartition, implied != onPartition else { return }
        throw ValidationError("--\(implied == .stop ? "" : "no-")ha contradicts --on-partition \(onPartition.rawValue)")
    }

    var change: AvailabilityChange {
        var change = AvailabilityChange()
        change.onPartition = implied ?? onPartition
        change.replicate = replicate.map { $0.duration ?? .zero }
        change.maxReplicaAge = maxReplicaAge.map { $0.duration ?? .zero }
        return change
    }
}

extension GroupRule: ExpressibleByArgument {
    package init?(argument: String) { self.init(text: argument) }
}
