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

    init(for plan: StackRestorePlan) async throws {
        let needed = [
            Permission(.backup, .create), Permission(.backup, .delete), Permission(.vm, .use),
            Permission(.snapshot, .create),
        ]
        let lacked = needed.first { !Caller.acting.may($0, in: plan.tenant) }
        obstacle = plan.names.isCopy ? "it is a second stack" : lacked.map { "that needs the permission \($0)" }
        stores = try await plan.context.repositories.backupStores.list(plan.tenant).items.map(\.metadata.name)
        fallback = plan.archive.source.access.store.metadata.name
        now = plan.context.repositories.now()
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
        var schedule = try BackupSchedule(
            store: stores.contains(old.store) ? old.store : fallback, every: old.every, keep: old.keep, since: now)
        schedule.ofService = old.ofService
        schedule.retainsBefore = old.retainsBefore
        return schedule
    }

    func snapshots(_ old: SnapshotSchedule?) throws(CoveyError) -> SnapshotSchedule? {
        guard obstacle == nil, let old else { return nil }
        return try SnapshotSchedule(every: old.every, keep: old.keep)
    }
}
