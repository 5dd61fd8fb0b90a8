/// How a VM's backups have gone.
package struct BackupStatus: Hashable, Codable, Sendable {
    /// The newest complete backup.
    package var lastBackup: BackupID?
    /// The instant that it shows.
    package var takenAt: Timestamp?
    /// The instant that the newest scheduled backup shows.
    package var scheduledAt: Timestamp?
    /// Set if the VM was stopped during that backup: the run that had ended.
    package var afterRun: Int64?
    /// The spec's generation during that backup; nil once `covey cp` may have changed the disks.
    package var generation: Int64?
    /// Why the last attempt failed; nil if it succeeded.
    package var lastError: CoveyError?
    package var failedAt: Timestamp?

    package init() {}

    package mutating func noteSuccess(of backup: Backup) {
        lastBackup = backup.id
        takenAt = backup.takenAt
        lastError = nil
        failedAt = nil
        if backup.scheduled { scheduledAt = backup.takenAt }
    }

    package mutating func noteFailure(_ error: CoveyError, at now: Timestamp) {
        lastError = error
        failedAt = now
    }
}

extension VirtualMachine {
    /// When its schedule wants the next backup; nil without one, and while there is nothing new to back up.
    package func nextBackup(at now: Timestamp) -> Timestamp? {
        activeBackupSchedule?.next(after: status.backup, at: now)
    }

    /// When it becomes overdue: two intervals after its last scheduled backup. Nil as ``nextBackup(at:)``.
    package var backupDeadline: Timestamp? {
        guard let schedule = activeBackupSchedule else { return nil }
        // No backups were needed while it was stopped, or before it had a disk.
        let isFirstSinceStop = status.backup?.afterRun != nil || status.backup?.scheduledAt == nil
        let instants = [schedule.since, status.backup?.scheduledAt, isFirstSinceStop ? status.startedAt : nil]
        return instants.compactMap(\.self).max()?.advanced(by: schedule.every * 2)
    }

    package func isBackupOverdue(at now: Timestamp) -> Bool { backupDeadline.map { $0 <= now } ?? false }

    /// Its ``Condition/backedUp``; nil if there is nothing to say.
    package func backupCondition(at now: Timestamp) -> Condition? {
        func condition(_ state: Condition.State, _ reason: String, _ message: String) -> Condition {
            Condition(type: .backedUp, state: state, reason: reason, message: message, since: now)
        }
        if let error = status.backup?.lastError {
            return condition(.no, "Failed", "the last backup failed: \(error.message)")
        }
        guard let schedule = spec.backups else { return nil }
        if isBackupOverdue(at: now) {
            return condition(.no, "Overdue", "no scheduled backup has completed within \((schedule.every * 2).text)")
        }
        guard status.backup?.scheduledAt != nil else { return nil }
        return condition(.yes, "Current", "it is backed up to store \(schedule.store) every \(schedule.every.text)")
    }

    /// A stopped VM is backed up once. Further backups would only push its history out of the retention count.
    private var activeBackupSchedule: BackupSchedule? {
        let isUnchanged =
            status.phase.holdsNothing && status.backup?.afterRun == status.runGeneration
            && status.backup?.generation == metadata.generation
        return hasOwnDisk && !spec.deleting && !isUnchanged ? spec.backups : nil
    }
}
