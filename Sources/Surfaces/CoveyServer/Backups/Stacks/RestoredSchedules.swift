internal import CoveyModel
internal import CoveyRepositories

/// Decides which schedules a restored stack and its members get back.
struct RestoredSchedules: Sendable {
    /// Why they get none; nil if they get all.
    private let obstacle: String?
    private let stores: [String]
    /// The store of the backup, which stands in for one that the tenant lacks.
    private let fallback: String
    private let now: Timestamp
    private let isCopy: Bool
    private let directories: RestoredDirectories

    init(for plan: StackRestorePlan) async throws {
        try await self.init(plan.archive.source, isCopy: plan.names.isCopy, plan.wish.options, plan.directories)
    }

    init(_ source: BackupSource, isCopy: Bool, _ options: RestoreOptions, _ directories: RestoredDirectories)
        async throws
    {
        let needed = [
            Permission(.backup, .create), Permission(.backup, .delete), Permission(.vm, .use),
            Permission(.snapshot, .create),
        ]
        let lacked = needed.first { !Caller.acting.may($0, in: source.tenant) }
        let isAsked: Bool = options.keeps.contains(.backups)
        if isAsked, let lacked { try Caller.acting.require(lacked, in: source.tenant, for: "--keep backups") }
        obstacle =
            isCopy && !isAsked
            ? "it is a copy; --keep backups grants them" : lacked.map { "that needs the permission \($0)" }
        stores = try await source.context.repositories.backupStores.list(source.tenant).items.map(\.metadata.name)
        fallback = source.access.store.metadata.name
        now = source.context.repositories.now()
        self.isCopy = isCopy
        self.directories = directories
    }

    /// What differs from the original, for people.
    func notes(on manifest: StackManifest) -> [String] {
        let specs = manifest.machines.map(\.resource.spec)
        let all = ([manifest.backups] + specs.map(\.backups) + manifest.services.map(\.spec.backups)).compactMap(\.self)
        guard !all.isEmpty || specs.contains(where: { $0.snapshots != nil }) else { return [] }
        if let obstacle { return ["its schedules are off, since \(obstacle)"] }
        return Set(all.map(\.store)).subtracting(stores).sorted().map {
            "there is no backup store \($0), so its schedules use \(fallback)"
        }
    }

    func backups(_ old: BackupSchedule?) throws(CoveyError) -> BackupSchedule? {
        guard obstacle == nil, let old else { return nil }
        var change: BackupScheduleChange = BackupScheduleChange(every: old.every, keep: old.keep)
        change.keepDaily = old.keepDaily
        change.keepWeekly = old.keepWeekly
        change.scope = old.scope.renamed(directories.place)
        change.verifyEvery = isCopy ? nil : old.drill?.every
        change.check = old.drill?.check
        var schedule: BackupSchedule = try change.applied(
            to: nil, in: stores.contains(old.store) ? old.store : fallback, at: now)
        schedule.directories?.needsNames = old.scope.needsNames
        schedule.ofService = old.ofService
        schedule.retainsBefore = old.retainsBefore
        return schedule
    }

    func snapshots(_ old: SnapshotSchedule?) throws(CoveyError) -> SnapshotSchedule? {
        guard obstacle == nil, !isCopy, let old else { return nil }
        return try SnapshotSchedule(every: old.every, keep: old.keep)
    }
}
