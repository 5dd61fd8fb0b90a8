/// Periodic backups of a VM or a stack.
package struct BackupSchedule: Hashable, Codable, Sendable {
    private static let retryDelay = Duration.seconds(300)

    /// The store's name.
    package var store: String
    package var everyMilliseconds: Int64
    /// How many scheduled backups stay.
    package var keep: Int
    /// See ``BackupRetention``.
    package var keepDaily: Int?
    package var keepWeekly: Int?
    /// Nil if a release that backed up no directories has set the schedule.
    package var directories: BackupScope?
    /// Only a stack's has one.
    package var drill: DrillSchedule?
    /// When the schedule was set.
    package var since: Timestamp
    /// Backups from before this instant never expire. A restore of the cluster's state sets it.
    package var retainsBefore: Timestamp?
    /// Whether a service has it, and keeps the schedules of its VMs equal to it.
    @FalseWhenAbsent package var ofService = false

    /// Errors: ``ErrorCode/invalid``.
    package init(store: String, every: Duration, keep: Int, since: Timestamp) throws(CoveyError) {
        guard every >= .seconds(60), every <= .seconds(366 * 86_400) else {
            throw CoveyError(.invalid, "--every \(every.text) is out of range", remedy: "use 1m to 366d, such as 1h")
        }
        guard (1...1000).contains(keep) else {
            throw CoveyError(.invalid, "--keep \(keep) is out of range", remedy: "use 1 to 1000")
        }
        self.store = store
        everyMilliseconds = every.wholeMilliseconds
        self.keep = keep
        self.since = since
    }

    package var every: Duration { .milliseconds(everyMilliseconds) }

    /// When the next backup is due.
    package func next(after status: BackupStatus?, at now: Timestamp) -> Timestamp {
        // An instant in the future means that the clock was set back.
        func instant(_ delay: Duration, after last: Timestamp?) -> Timestamp {
            last.flatMap { $0 <= now ? $0.advanced(by: delay) : nil } ?? now
        }
        let regular = instant(every, after: status?.scheduledAt)
        guard let failedAt = status?.failedAt else { return regular }
        return max(regular, instant(min(every, Self.retryDelay), after: failedAt))
    }

    /// Whether another one makes and keeps the same backups.
    package func hasSettings(of other: BackupSchedule) -> Bool {
        store == other.store && everyMilliseconds == other.everyMilliseconds && keep == other.keep
            && keepDaily == other.keepDaily && keepWeekly == other.keepWeekly && directories == other.directories
    }

    package var retention: BackupRetention {
        BackupRetention(last: keep, daily: keepDaily ?? 0, weekly: keepWeekly ?? 0, retainsBefore: retainsBefore)
    }

    package var scope: BackupScope {
        var unnamed: BackupScope = BackupScope()
        unnamed.needsNames = true
        return directories ?? unnamed
    }

    var overdueMessage: String { "no scheduled backup has completed within \((every * 2).text)" }
}

extension BackupScope {
    /// That of one backup: what its request names, and else what the schedule does.
    package init(_ asked: BackupScope?, schedule: BackupSchedule?, isScheduled: Bool) {
        self = (schedule?.scope ?? BackupScope()).merging(asked ?? BackupScope())
        needsNames = needsNames && isScheduled
    }
}
