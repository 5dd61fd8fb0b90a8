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
    /// The id of the copy on its node; nil if an older version sent it.
    package var copy: String?
    /// The run after whose end it was taken; nil if the VM was running.
    package var afterRun: Int64?
    /// Whether the VM has been stopped, or its disks have been changed without a run, since it was taken.
    @FalseWhenAbsent package var outdated = false
    /// Whether it consists of the replicas that its volumes had before the VM's first run, and so has no root disk.
    @FalseWhenAbsent package var inherited = false

    /// Describes a replica.
    package init(
        node: NodeID, takenAt: Timestamp, volumes: [VolumeID], transferred: ByteCount, copy: String? = nil,
        afterRun: Int64? = nil
    ) {
        self.node = node
        self.takenAt = takenAt
        self.volumes = volumes
        self.transferred = transferred
        self.copy = copy
        self.afterRun = afterRun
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

extension MachineSpec {
    /// Whether it is fenced and restarted elsewhere when its node is lost.
    package var isHighlyAvailable: Bool { placement?.onPartition == .stop }

    /// How often its disks are copied to another node.
    package var replicationInterval: Duration? { placement?.replicateMilliseconds.map { .milliseconds($0) } }

    /// The limit on its replica's age that its owner has chosen.
    package var maxReplicaAge: Duration? { placement?.maxReplicaAgeMilliseconds.map { .milliseconds($0) } }

    /// The most time whose writes an automatic failover may lose; nil without replication. The default allows for one
    /// round that fails, and for a slow one after it.
    package var replicaAgeLimit: Duration? { maxReplicaAge ?? replicationInterval.map { $0 * 2 + .seconds(300) } }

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
                throw CoveyError(
                    .invalid, "only the qemu driver can replicate disks",
                    remedy: "use --driver qemu; covey vm set changes the driver of a stopped VM")
            }
        }
        if let limit = maxReplicaAge {
            guard let interval = replicationInterval else {
                throw CoveyError(
                    .invalid, "--max-replica-age needs a replica", remedy: "add --replicate 1m, or omit the limit")
            }
            // A replica also ages while a round is sent, and while the cluster waits for a silent node.
            let least = interval + .seconds(60)
            guard (least...(.seconds(30 * 86400))).contains(limit) else {
                throw CoveyError(
                    .invalid, "--max-replica-age \(limit.text) is out of range",
                    remedy: "use \(least.text) (a minute more than --replicate) to 30d")
            }
        }
        guard isHighlyAvailable else { return }
        guard role.allows(.failover) else {
            throw CoveyError(.invalid, "the VM of a task or a pool cannot fail over", remedy: "omit --ha")
        }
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
                remedy: "use --ha together with --replicate 1m, or neither")
        }
    }
}
