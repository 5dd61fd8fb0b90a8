/// The newest complete copy of a VM's disks on another node.
package struct ReplicaStatus: Hashable, Codable, Sendable {
    /// The node that has it.
    package var node: NodeID
    /// The instant whose data it holds.
    package var takenAt: Timestamp
    /// The volumes that it includes.
    package var volumes: [VolumeID]
    /// The data that its last update transferred.
    package var transferred: ByteCount

    /// Describes a replica.
    package init(node: NodeID, takenAt: Timestamp, volumes: [VolumeID], transferred: ByteCount) {
        self.node = node
        self.takenAt = takenAt
        self.volumes = volumes
        self.transferred = transferred
    }
}

/// How long a node's HA VMs may outlive its contact with the store. A node stores them before it relies on them.
package struct FenceTerms: Hashable, Codable, Sendable {
    /// The time after each heartbeat.
    package var timeoutMilliseconds: Int64
    /// The time after these terms were stored, for a planned outage.
    package var holdMilliseconds: Int64

    /// Creates terms.
    package init(timeout: Duration, hold: Duration) {
        (timeoutMilliseconds, holdMilliseconds) = (timeout.wholeMilliseconds, hold.wholeMilliseconds)
    }

    /// The time after each heartbeat.
    package var timeout: Duration { .milliseconds(timeoutMilliseconds) }
    /// The time after these terms were stored.
    package var hold: Duration { .milliseconds(holdMilliseconds) }
}

extension Condition {
    /// True once the guard of a VM's node kills it when the node is cut off.
    package static let fenced = "Fenceable"
    /// True while an HA VM of a lost node cannot be moved.
    package static let failoverBlocked = "FailoverBlocked"
    /// Whether the last attempt to update a VM's replica succeeded.
    package static let replicated = "Replicated"
    /// True once an unhealthy VM is no longer restarted.
    package static let gaveUp = "RestartsExhausted"
    /// False while a node takes no new VMs because of its own state.
    package static let schedulable = "Schedulable"
}

extension MachineSpec {
    /// Whether it is fenced and restarted elsewhere when its node is lost.
    package var isHighlyAvailable: Bool { placement?.onPartition == .stop }

    /// How often its disks are copied to another node.
    package var replicationInterval: Duration? { placement?.replicateMilliseconds.map { .milliseconds($0) } }

    /// The volumes that move with it.
    package var volumeIDs: [VolumeID] { volumes.compactMap(\.volumeID) }

    /// Errors: ``ErrorCode/invalid`` if a failover could not honour the spec.
    package func checkAvailability() throws(CoveyError) {
        if let interval = replicationInterval {
            guard (Duration.seconds(1)...(.seconds(86400))).contains(interval) else {
                throw CoveyError(.invalid, "the replication interval is out of range", remedy: "use 1s to 24h")
            }
            guard isHighlyAvailable else {
                throw CoveyError(.invalid, "only a failover uses a replica", remedy: "add --ha, or omit --replicate")
            }
            guard driver ?? .qemu == .qemu else {
                throw CoveyError(.invalid, "only the qemu driver can replicate disks", remedy: "omit --driver")
            }
        }
        guard isHighlyAvailable else { return }
        guard shares.isEmpty else {
            throw CoveyError(
                .invalid, "a VM that shares a host directory cannot fail over",
                remedy: "omit --ha, or keep the files in a volume and add --replicate 1m")
        }
        if let node = placement?.node {
            throw CoveyError(
                .invalid, "a VM that must run on node \(node) cannot fail over",
                remedy: "omit --node, or choose several nodes with --node-label")
        }
        if let volume = volumes.first?.volume, replicationInterval == nil {
            throw CoveyError(
                .invalid, "volume \(volume) would not be available after a failover",
                remedy: "create the VM with --replicate 1m, or without --ha")
        }
    }
}
