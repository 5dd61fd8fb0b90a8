/// A volume's copy on another node, outside the replica of a VM.
package struct VolumeReplica: Hashable, Codable, Sendable {
    /// The node that has it.
    package var node: NodeID
    /// The instant whose data it holds.
    package var takenAt: Timestamp
    /// Names the copy on that node: the id of the VM whose replica it was part of, or of the transfer that made it.
    package var source: String
    /// Whether a VM that has given the volume up may have written to it since.
    @FalseWhenAbsent package var outdated = false

    package init(node: NodeID, takenAt: Timestamp, source: String) {
        self.node = node
        self.takenAt = takenAt
        self.source = source
    }
}

/// Keeps a volume replicated between two VMs.
package struct VolumeReplication: Hashable, Codable, Sendable {
    /// The `--replicate` of the VM that had it.
    package var intervalMilliseconds: Int64
    /// Its `--max-replica-age`.
    package var maxReplicaAgeMilliseconds: Int64?
    /// Nil until the volume's node has sent one.
    package var replica: VolumeReplica?

    package init(intervalMilliseconds: Int64, maxReplicaAgeMilliseconds: Int64? = nil, replica: VolumeReplica? = nil) {
        self.intervalMilliseconds = intervalMilliseconds
        self.maxReplicaAgeMilliseconds = maxReplicaAgeMilliseconds
        self.replica = replica
    }
}

/// A volume's series of backups.
package struct VolumeBackups: Hashable, Codable, Sendable {
    package var schedule: BackupSchedule
    /// That of the last VM that has given it up.
    package var status: BackupStatus?
    /// When a VM gave it up with writes that no backup has.
    package var unsavedSince: Timestamp?

    package init(schedule: BackupSchedule) { self.schedule = schedule }
}

extension Volume {
    /// Its own replica, if another node has one.
    package var replica: VolumeReplica? {
        guard let replica = status.replication?.replica, replica.node != status.node else { return nil }
        return replica
    }

    /// Whether its node was removed, and the node of its replica has yet to put that in its place.
    package var isFailingOver: Bool {
        status.state == .building && status.node != nil && status.replication?.replica?.node == status.node
    }

    /// The VM that may write to it.
    package var writer: VolumeAttachment? { spec.attachments.first { !$0.readOnly } }

    /// Whether it has had writes without a backup for two intervals, and none of these VMs is going to make one.
    package func isBackupOverdue(at now: Timestamp, among machines: [VirtualMachine]) -> Bool {
        guard let backups = status.backups, let since = backups.unsavedSince, !spec.deleting else { return false }
        let writers = spec.attachments.filter { !$0.readOnly }.map(\.machine)
        return since.advanced(by: backups.schedule.every * 2) <= now
            && !machines.contains { $0.spec.backups != nil && writers.contains($0.metadata.id) }
    }

    /// Why the loss of its node would lose writes that a VM once had replicated; nil if its VM answers for that.
    package func whyUnreplicated(among machines: [VirtualMachine]) -> String? {
        guard status.replication != nil, !spec.deleting else { return nil }
        let users = machines.filter { $0.spec.volumeIDs.contains(metadata.id) }
        guard !users.contains(where: { $0.spec.replicationInterval != nil }) else { return nil }
        let age = replica.map { "its replica is from \($0.takenAt)" } ?? "it has no replica"
        if let writer { return "vm \(writer.name) writes to it without --replicate, and \(age)" }
        return replica?.outdated == false ? nil : age
    }
}
