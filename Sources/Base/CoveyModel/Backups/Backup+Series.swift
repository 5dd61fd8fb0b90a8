extension Backup {
    /// Records what makes it part of a series that outlasts its VM.
    ///
    /// - Parameter store: Keeps apart the stacks of clusters that share a repository.
    package mutating func join(seriesOf machine: VirtualMachine, in store: Identifier<BackupStore>) {
        volumeIDs = machine.spec.writableVolumes.compactMap(\.volumeID).sorted()
        service = machine.spec.service?.name
        if let membership = machine.spec.service {
            position = "\(membership.id).\(membership.slot)"
        } else if machine.metadata.labels[Metadata<VirtualMachine>.stackLabel] != nil {
            position = "\(store).\(machine.metadata.name)"
        }
    }

    /// The other VMs whose series it continues: it has all volumes of their last backup, or else has their position.
    package func predecessors(among backups: [Backup]) -> Set<MachineID> {
        let others = backups.filter { $0.stack == nil && $0.tenant == tenant && $0.vmID != vmID }
        let latest = Dictionary(grouping: others, by: \.vmID).values.compactMap { $0.max { $0.takenAt < $1.takenAt } }
        let continued = latest.filter { last in
            last.volumeIDs.isEmpty
                ? last.position != nil && last.position == position : Set(last.volumeIDs).isSubset(of: volumeIDs)
        }
        return Set(continued.map(\.vmID))
    }

    /// Whether it is of a VM or service with this name, or of a VM or volume with this id.
    package func matches(_ reference: String) -> Bool {
        guard isOfMachine else { return false }
        if [vm, "\(vmID)", service].contains(reference) || volumeIDs.contains(where: { "\($0)" == reference }) {
            return true
        }
        // Release 0.3.0 recorded only the name of a service's VM: SERVICE-SLOT-SUFFIX.
        let parts = vm.split(separator: "-", omittingEmptySubsequences: false)
        return service == nil && parts.count >= 3 && parts.last == vmID.tail(5)[...]
            && Int(parts[parts.count - 2]) != nil && parts.dropLast(2).joined(separator: "-") == reference
    }
}

extension VirtualMachine {
    /// Whether a scheduled backup was made after its last run.
    package var hasFinalBackup: Bool {
        status.backup?.afterRun == status.runGeneration && status.backup?.generation != nil
    }

    /// Whether a store's complete backups have what its status says about its schedule.
    package func isBackupStatusTrue(of backups: [Backup]) -> Bool {
        guard let scheduledAt = status.backup?.scheduledAt else { return true }
        let volumes = Set(spec.writableVolumes.compactMap(\.volumeID))
        return backups.contains { backup in
            backup.stack == nil && backup.tenant == metadata.tenant && backup.takenAt >= scheduledAt
                && (backup.vmID == metadata.id || !volumes.isEmpty && volumes.isSubset(of: backup.volumeIDs))
        }
    }
}

extension BackupStatus {
    /// Adapts it to a schedule that has been set or removed. A backup is due at once if the last one does not do.
    package mutating func follow(_ schedule: BackupSchedule?, after old: BackupSchedule?) {
        failedAt = nil
        if schedule == nil {
            lastError = nil
            lacks = []
        }
        let hasOtherScope: Bool = schedule?.scope.include != old?.scope.include
        if schedule?.store != old?.store || hasOtherScope || !lacks.isEmpty { scheduledAt = nil }
    }

    /// Makes the next scheduled backup due at once, because the store lacks the last one.
    package mutating func forgetLastBackup() {
        lastBackup = nil
        takenAt = nil
        scheduledAt = nil
        afterRun = nil
        generation = nil
    }
}
