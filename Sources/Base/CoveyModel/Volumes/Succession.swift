/// Passes replicas and backup schedules between a VM and its volumes: `docs/adr/0089-volume-protection.md`.
///
/// It has no clock and does no I/O. Its results are stored in the transaction that changes the VM.
package struct Succession: Sendable {
    /// The VM as it was; nil for a new one.
    private let before: VirtualMachine?
    /// The VM as it will be; nil if it is removed.
    package private(set) var after: VirtualMachine?
    /// The volumes that it had or will have.
    package private(set) var volumes: [Volume]

    /// - Parameter keepsReplicas: Whether all nodes keep a replica that no VM has.
    package init(
        from before: VirtualMachine?, to after: VirtualMachine?, volumes: [Volume], keepsReplicas: Bool,
        at now: Timestamp
    ) {
        self.before = before
        self.after = after
        self.volumes = volumes
        if let before {
            for index in volumes.indices where after?.mount(of: volumes[index]) == nil {
                if keepsReplicas { self.volumes[index].keepReplica(of: before) }
                self.volumes[index].keepBackups(of: before, at: now)
            }
        }
        guard var machine = after else { return }
        let acquired = volumes.filter { machine.mount(of: $0) != nil && before?.mount(of: $0) == nil }
        machine.inheritBackups(from: acquired)
        machine.inheritFailover(from: acquired)
        machine.inheritReplica(from: acquired)
        self.after = machine
        for index in volumes.indices { follow(machine, at: index) }
    }

    /// Whether a change of a VM can have any effect.
    package static func applies(from before: VirtualMachine?, to after: VirtualMachine?) -> Bool {
        let old = before?.spec.volumeIDs ?? []
        guard old == after?.spec.volumeIDs ?? [] else { return true }
        return !old.isEmpty
            && (before?.spec.backups != after?.spec.backups
                || before?.spec.replicationInterval != after?.spec.replicationInterval)
    }

    /// Gives a volume what has been decided for its VM.
    private mutating func follow(_ machine: VirtualMachine, at index: Int) {
        guard let mount = machine.mount(of: volumes[index]) else { return }
        var status = volumes[index].status
        // A service's template says all that it wants.
        let isExplicit = before?.spec.replicationInterval != nil || machine.spec.service != nil && !mount.readOnly
        if machine.spec.replicationInterval == nil, isExplicit { status.replication = nil }
        if let schedule = machine.spec.backups, !mount.readOnly {
            var backups = status.backups ?? VolumeBackups(schedule: schedule)
            if backups.schedule.store != schedule.store { backups.status = nil }
            backups.schedule = schedule
            status.backups = backups
        } else if before?.spec.backups != nil, !mount.readOnly {
            status.backups = nil
        }
        volumes[index].status = status
    }
}

extension Volume {
    fileprivate mutating func keepReplica(of machine: VirtualMachine) {
        guard let mount = machine.mount(of: self) else { return }
        var replica = status.replication?.replica
        if !mount.readOnly { replica?.outdated = true }
        guard let placement = machine.spec.placement, let interval = placement.replicateMilliseconds else {
            status.replication?.replica = replica
            return
        }
        if let own = machine.replica, own.volumes.contains(metadata.id) {
            // An inherited one need not have been copied for this VM.
            let inherited = own.inherited && replica?.node == own.node ? replica?.source : nil
            var kept = VolumeReplica(
                node: own.node, takenAt: own.takenAt, source: inherited ?? "\(machine.metadata.id)")
            kept.outdated = own.outdated || own.afterRun != machine.status.runGeneration || machine.beginsAsCopy
            replica = kept
        }
        status.replication = VolumeReplication(
            intervalMilliseconds: interval, maxReplicaAgeMilliseconds: placement.maxReplicaAgeMilliseconds,
            replica: replica)
    }

    fileprivate mutating func keepBackups(of machine: VirtualMachine, at now: Timestamp) {
        guard machine.mount(of: self)?.readOnly == false,
            let schedule = machine.spec.backups ?? status.backups?.schedule
        else { return }
        var backups = status.backups ?? VolumeBackups(schedule: schedule)
        backups.schedule = schedule
        if machine.spec.backups != nil { backups.status = machine.status.backup }
        if machine.hasFinalBackup {
            backups.unsavedSince = nil
        } else if machine.status.runGeneration > 0 {
            backups.unsavedSince = machine.spec.backups == nil ? backups.unsavedSince ?? now : now
        }
        status.backups = backups
    }
}

extension VirtualMachine {
    fileprivate func mount(of volume: Volume) -> VolumeMount? {
        spec.volumes.first { $0.volumeID == volume.metadata.id }
    }

    fileprivate mutating func inheritBackups(from acquired: [Volume]) {
        let offered = acquired.filter { mount(of: $0)?.readOnly == false }.compactMap(\.status.backups)
        let schedules = offered.map(\.schedule)
        guard spec.role.allows(.inheritedBackups), let densest = schedules.min(by: { $0.every < $1.every }) else {
            return
        }
        var schedule = spec.backups ?? densest
        if spec.service == nil { schedule.ofService = false }
        // The shortest count must not delete another volume's history.
        if spec.backups == nil {
            schedule.keep = schedules.map(\.keep).reduce(schedule.keep, max)
            schedule.keepDaily = schedules.compactMap(\.keepDaily).max()
            schedule.keepWeekly = schedules.compactMap(\.keepWeekly).max()
        }
        schedule.retainsBefore = (schedules + [schedule]).compactMap(\.retainsBefore).max()
        spec.backups = schedule
        // The next due time and the alert carry over, if the same backups have all of its volumes.
        guard status.backup == nil, var last = offered.first?.status, offered.count == spec.writableVolumes.count,
            offered.allSatisfy({ $0.status == last && $0.schedule.store == schedule.store })
        else { return }
        last.generation = nil
        status.backup = last
    }

    fileprivate mutating func inheritFailover(from acquired: [Volume]) {
        let offered = acquired.filter { mount(of: $0)?.readOnly == false }.compactMap(\.status.replication)
        guard spec.role.allows(.inheritedFailover), spec.replicationInterval == nil, status.phase.holdsNothing,
            isSoleUser(of: acquired),
            let densest = offered.min(by: { $0.intervalMilliseconds < $1.intervalMilliseconds })
        else { return }
        var change = AvailabilityChange()
        change.onPartition = .stop
        change.replicate = .milliseconds(densest.intervalMilliseconds)
        change.maxReplicaAge = densest.maxReplicaAgeMilliseconds.map { .milliseconds($0) }
        var changed = spec
        change.apply(to: &changed)
        // Otherwise the volume reports that it is written to without replication.
        if (try? changed.checkAvailability()) != nil { spec = changed }
    }

    /// Only before its first run: a failover gives it a new root disk.
    fileprivate mutating func inheritReplica(from acquired: [Volume]) {
        let replicas = acquired.compactMap(\.replica)
        guard spec.replicationInterval != nil, status.replica == nil, status.runGeneration == 0, spec.source == nil,
            spec.origin == nil, status.copiedFrom == nil, isSoleUser(of: acquired),
            replicas.count == spec.volumeIDs.count, let oldest = replicas.min(by: { $0.takenAt < $1.takenAt }),
            replicas.allSatisfy({ $0.node == oldest.node })
        else { return }
        let isOutdated = replicas.contains(where: \.outdated)
        var replica = ReplicaStatus(
            node: oldest.node, takenAt: oldest.takenAt, volumes: spec.volumeIDs, transferred: ByteCount(0),
            copy: "inherited-\(metadata.id)", afterRun: isOutdated ? nil : 0)
        replica.outdated = isOutdated
        replica.inherited = true
        status.replica = replica
    }

    private func isSoleUser(of volumes: [Volume]) -> Bool {
        volumes.allSatisfy { $0.spec.attachments.allSatisfy { $0.machine == metadata.id } }
    }
}
