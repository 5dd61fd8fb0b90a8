extension MachineField {
    /// Where the VM may run.
    static let placement: [MachineField] = [
        node, nodeLabels, tolerations, strategy, spread, colocate, priority, preemptible, onPartition, replicate,
        maxReplicaAge,
    ]

    package static let node = MachineField(
        "node", flag: "node", Codecs.string.orUnset, example: "berlin-1",
        about: "Run on this node.",
        standard: .unset,
        read: { $0.spec.placement?.node }, create: { $0.placement.node = $1 })

    package static let nodeLabels = MachineField(
        "nodeLabels", flag: "node-label", Codecs.map, example: "disk: ssd",
        about: "Run on a node with these labels.",
        read: { $0.spec.placement?.nodeLabels }, create: { $0.placement.nodeLabels = $1.isEmpty ? nil : $1 })

    package static let tolerations = MachineField(
        "tolerations", flag: "tolerate", Codecs.string.unordered, example: "gpu",
        about: "Allow nodes with this taint.",
        read: { $0.spec.placement?.tolerations }, create: { $0.placement.tolerations = $1 })

    package static let strategy = MachineField(
        "strategy", flag: "strategy", Codecs.choice(PlacementStrategy.self), example: "least-available",
        about: "How to choose among the nodes that fit (default: most-available).",
        standard: .text(PlacementStrategy.mostAvailable.rawValue),
        read: { $0.spec.placement?.strategy ?? .mostAvailable }, create: { $0.placement.strategy = $1 })

    package static let spread = MachineField(
        "spread", flag: "spread", Codecs.group.unordered, example: "web:rack,required",
        about: "Keep away from the other VMs of a group: GROUP[:node|rack|zone][,required].",
        read: { $0.spec.placement?.spread }, create: { $0.placement.spread = $1 })

    package static let colocate = MachineField(
        "colocate", flag: "colocate", Codecs.group.unordered, example: "shop:zone",
        about: "Stay with the other VMs of a group: GROUP[:node|rack|zone][,required].",
        read: { $0.spec.placement?.colocate }, create: { $0.placement.colocate = $1 })

    package static let priority = MachineField(
        "priority", flag: "priority", Codecs.number(0...1000), example: "100",
        about: "Priority for capacity, from 0 (the default) to 1000.",
        standard: .number(0),
        read: { $0.spec.placement?.priority ?? 0 }, create: { $0.placement.priority = $1 })

    package static let preemptible = MachineField(
        "preemptible", flag: "preemptible", Codecs.flag, example: "true",
        about: "Allow stopping the VM for one of higher priority; it starts again when there is capacity.",
        read: { $0.spec.placement?.preemptible ?? false }, create: { $0.placement.preemptible = $1 })

    package static let onPartition = MachineField(
        "onPartition", flag: "on-partition", Codecs.choice(PartitionPolicy.self), example: "stop",
        about: "If the VM's node is cut off: keep it running (the default), or stop it and restart it on another node.",
        standard: .text(PartitionPolicy.keep.rawValue),
        read: { $0.spec.placement?.onPartition ?? .keep }, create: { $0.placement.onPartition = $1 },
        update: { $0.life.availability.onPartition = $1.new })

    package static let replicate = MachineField(
        "replicate", flag: "replicate", Codecs.duration.orNone, example: "1m",
        about: "Copy changes of the disk and volumes to another node this often, for a failover.",
        standard: .text("none"),
        read: { $0.spec.replicationInterval }, create: { $0.placement.replicateMilliseconds = $1?.wholeMilliseconds },
        update: { $0.life.availability.replicate = $1.new ?? .zero })

    package static let maxReplicaAge = MachineField(
        "maxReplicaAge", flag: "max-replica-age", Codecs.duration.orNone, example: "10m",
        about: "Wait for a lost node instead of failing over to a replica older than this. "
            + "The default, and none, is twice the interval plus 5m.",
        standard: .text("none"),
        read: { $0.spec.maxReplicaAge }, create: { $0.placement.maxReplicaAgeMilliseconds = $1?.wholeMilliseconds },
        update: { $0.life.availability.maxReplicaAge = $1.new ?? .zero })
}
