/// What a user asks of a schedule. What it leaves out stays as it is, and an empty one removes the schedule.
package struct BackupScheduleChange: Hashable, Sendable {
    /// Empty is the default.
    package var store: String = ""
    package var every: Duration?
    /// It goes with ``every``.
    package var keep: Int = 0
    package var keepDaily: Int?
    package var keepWeekly: Int?
    package var scope: BackupScope = BackupScope()
    /// Whether the names that were given earlier are forgotten.
    package var replacesScope: Bool = false
    /// Zero ends the drills.
    package var verifyEvery: Duration?
    /// It goes with ``verifyEvery``.
    package var check: DrillCheck?

    package init(store: String = "", every: Duration? = nil, keep: Int = 0) {
        self.store = store
        self.every = every
        self.keep = keep
    }

    package var removes: Bool {
        every == nil && keepDaily == nil && keepWeekly == nil && scope.isEmpty && !replacesScope && verifyEvery == nil
    }

    /// Errors: ``ErrorCode/invalid``.
    package func applied(to old: BackupSchedule?, in store: String, at now: Timestamp) throws(CoveyError)
        -> BackupSchedule
    {
        guard let interval = every ?? old?.every else {
            throw CoveyError(.invalid, "there is no schedule to change", remedy: "add --every and --keep")
        }
        // Setting a schedule again must not hide that its backups are overdue.
        var schedule: BackupSchedule = try BackupSchedule(
            store: store, every: interval, keep: every == nil ? old?.keep ?? keep : keep, since: old?.since ?? now)
        schedule.retainsBefore = old?.retainsBefore
        schedule.keepDaily = try Self.count(keepDaily, "--keep-daily", or: old?.keepDaily)
        schedule.keepWeekly = try Self.count(keepWeekly, "--keep-weekly", or: old?.keepWeekly)
        try scope.check()
        var merged: BackupScope = (replacesScope ? BackupScope() : old?.scope ?? BackupScope()).merging(scope)
        if every != nil { merged.needsNames = false }
        try merged.check()
        schedule.directories = merged
        schedule.drill = old?.drill
        if let verifyEvery {
            schedule.drill =
                verifyEvery == .zero
                ? nil : try DrillSchedule(every: verifyEvery, check: check, since: old?.drill?.since ?? now)
        }
        return schedule
    }

    private static func count(_ given: Int?, _ option: String, or old: Int?) throws(CoveyError) -> Int? {
        guard let given else { return old }
        guard (0...1000).contains(given) else {
            throw CoveyError(.invalid, "\(option) \(given) is out of range", remedy: "use 0 to 1000")
        }
        return given == 0 ? nil : given
    }
}
