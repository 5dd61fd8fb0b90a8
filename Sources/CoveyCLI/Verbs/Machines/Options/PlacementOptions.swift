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

    /// Whether a failover would lose the VM's disk.
    var restartsFromImage: Bool { placement.onPartition == .stop && placement.replicateMilliseconds == nil }

    func validate() throws {
        if isHighlyAvailable, onPartition == .keep { throw ValidationError("--ha contradicts --on-partition keep") }
    }

    var placement: Placement {
        var placement = scheduling.placement
        placement.onPartition = isHighlyAvailable ? .stop : onPartition
        placement.replicateMilliseconds = replicate?.duration?.wholeMilliseconds
        return placement
    }
}

extension GroupRule: ExpressibleByArgument {
    package init?(argument: String) { self.init(text: argument) }
}
