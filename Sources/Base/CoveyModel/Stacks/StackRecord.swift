/// What the cluster keeps about a stack. Its members are found by their labels: ``StackMembers``.
package struct StackRecord: Hashable, Codable, Sendable {
    package var metadata: Metadata<StackRecord>
    package var spec: StackSpec
    package var status: StackStatus

    package init(metadata: Metadata<StackRecord>, spec: StackSpec, status: StackStatus) {
        self.metadata = metadata
        self.spec = spec
        self.status = status
    }
}

/// Names the backups that one schedule counts. It is the id of the stack's record; a restore begins a new one.
package typealias BackupSeries = Identifier<StackRecord>

package struct StackSpec: Hashable, Codable, Sendable {
    package var series: BackupSeries
    /// Nil unless it was restored.
    package var lineage: BackupLineage?
    package var declaration = StackDeclaration()
    package var backups: BackupSchedule?
    /// Set from the beginning of a restore until the stack has started.
    package var restore: StackRestoreProgress?
    /// Set if it is the copy of another stack.
    package var fork: StackFork?
    /// Set while it is being removed.
    package var removal: StackRemoval?

    package init(series: BackupSeries) { self.series = series }
}

package struct StackStatus: Hashable, Codable, Sendable {
    package var backup = BackupStatus()
    /// The backup that was last requested.
    package var operation: OperationID?
    /// Nil before the first drill.
    package var drill: DrillStatus?
    /// The VMs and volumes that were lost with their nodes, until a backup finds them again.
    @EmptyWhenAbsent package var lost: [BackupItem] = []

    package init() {}
}

/// What the last applied stack file has. A resource that was created by hand has no label, but is a member too.
package struct StackDeclaration: Hashable, Codable, Sendable {
    private static let limit = 1000

    /// The VMs and services, each with those that must be ready before it starts.
    package var workloads: [String: [String]] = [:]
    package var volumes: [String] = []
    /// Nil if this release has not applied a file to the stack.
    package var applied: AppliedValues?

    package init() {}

    /// The names of the VMs and services that a VM waits for: by this declaration, by Compose, or for a namespace.
    package func dependencies(of machine: VirtualMachine, among machines: [VirtualMachine]) -> [String] {
        let services = (machine.metadata.labels[ComposeLabel.dependencies] ?? "").split(separator: ",").map {
            String($0.prefix { $0 != ":" })
        }
        let joined = machine.spec.runtime?.kernelSharing?.targets ?? []
        let containers = machines.map(\.metadata).filter { other in
            joined.contains(other.id) || other.labels[ComposeLabel.service].map(services.contains) == true
        }
        return (workloads[machine.spec.service?.name ?? machine.metadata.name] ?? []) + containers.map(\.name)
    }

    /// Errors: ``ErrorCode/invalid``.
    package func check() throws(CoveyError) {
        let names = Array(workloads.keys) + workloads.values.joined() + volumes
        guard names.count <= Self.limit else {
            throw CoveyError(.invalid, "a stack can declare at most \(Self.limit) names", remedy: "split it")
        }
        for name in names { try Names.check(name, kind: "member") }
    }
}

/// Lets a repeated restore tell what it has created from what was there.
package struct StackRestoreProgress: Hashable, Codable, Sendable {
    package var backup: BackupID
    /// The node that gets the data.
    package var node: NodeID
    /// The id that each volume gets, by its name.
    package var volumes: [String: VolumeID] = [:]
    /// The VMs, services and volumes that existed, and are left alone.
    package var kept: [ResourceReference] = []
    /// The host directories that it has written.
    @EmptyWhenAbsent package var directories: [String] = []
    /// The earlier backups that it takes lacking members from.
    @EmptyWhenAbsent package var earlier: [BackupID] = []

    package init(backup: BackupID, node: NodeID) {
        self.backup = backup
        self.node = node
    }
}

extension StackRecord {
    /// When its schedule wants the next backup; nil without one, and during a restore, a fork or a removal.
    package func nextBackup(at now: Timestamp) -> Timestamp? {
        spec.restore == nil && unfinished == nil ? spec.backups?.next(after: status.backup, at: now) : nil
    }

    /// Whether its schedule has made no backup for two intervals, although there was something to back up.
    package func isBackupOverdue(at now: Timestamp, members: StackMembers) -> Bool {
        guard let schedule = spec.backups, let begin = members.createdAt else { return false }
        let last = max(schedule.since, begin, status.backup.scheduledAt ?? begin)
        return last.advanced(by: schedule.every * 2) <= now
    }
}
