/// A change of how an existing VM fails over; what is nil stays.
package struct AvailabilityChange: Hashable, Sendable, CustomStringConvertible {
    /// What happens when its node is cut off. ``PartitionPolicy/keep`` also ends its replication.
    package var onPartition: PartitionPolicy?
    /// How often it is replicated. Zero ends that, and removes the limit on the replica's age.
    package var replicate: Duration?
    /// The age of its replica beyond which it does not fail over; zero is the default.
    package var maxReplicaAge: Duration?

    /// A change of nothing.
    package init() {}

    /// Whether nothing is changed.
    package var isEmpty: Bool { self == AvailabilityChange() }

    /// Applies it. ``MachineSpec/checkAvailability()`` checks the result.
    package func apply(to spec: inout MachineSpec) {
        guard !isEmpty else { return }
        var placement = spec.placement ?? Placement()
        if let onPartition { placement.onPartition = onPartition }
        if onPartition == .keep || replicate == .zero {
            (placement.replicateMilliseconds, placement.maxReplicaAgeMilliseconds) = (nil, nil)
        }
        if let replicate, replicate != .zero { placement.replicateMilliseconds = replicate.wholeMilliseconds }
        if let limit = maxReplicaAge {
            placement.maxReplicaAgeMilliseconds = limit == .zero ? nil : limit.wholeMilliseconds
        }
        spec.placement = placement.unlessDefault
    }

    /// Tells it from another change.
    package var description: String {
        [onPartition?.rawValue, replicate?.text, maxReplicaAge?.text].map { $0 ?? "-" }.joined(separator: " ")
    }
}
