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
    /// What the newest scheduled backup lacks.
    @EmptyWhenAbsent package var lacks: [BackupItem] = []

    package init() {}

    /// Why its backups need attention, as the reason and the message of a condition.
    package var problem: (reason: String, message: String)? {
        if let lastError { return ("Failed", "the last backup failed: \(lastError.message)") }
        return lacks.isEmpty ? nil : ("Incomplete", "the last scheduled backup lacks \(lacks.text)")
    }

    /// Records a backup that is in its store. One that lacks something counts for the schedule, but is no success.
    package mutating func note(_ backup: Backup) {
        if backup.lacks.isEmpty {
            lastBackup = backup.id
            takenAt = backup.takenAt
        }
        lastError = backup.scheduled ? nil : backup.incompleteness
        failedAt = nil
        guard backup.scheduled else { return }
        scheduledAt = backup.takenAt
        lacks = backup.lacks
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
        if let problem = status.backup?.problem { return condition(.no, problem.reason, problem.message) }
        guard let schedule = spec.backups else { return nil }
        if isBackupOverdue(at: now) {
            return condition(.no, "Overdue", schedule.overdueMessage)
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
