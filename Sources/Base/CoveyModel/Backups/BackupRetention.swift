/// Decides which backups of one series stay, whether that is a VM's, a replica's or a stack's.
package struct BackupRetention: Hashable, Sendable {
    private static let day: Int64 = 86_400_000

    /// How many of the newest stay.
    package var last: Int
    /// Of how many days and weeks one stays. They are those of UTC that have a backup, and a week begins on Monday.
    package var daily: Int
    package var weekly: Int
    /// Backups from before this instant stay, and do not count.
    package var retainsBefore: Timestamp?

    package init(last: Int, daily: Int = 0, weekly: Int = 0, retainsBefore: Timestamp? = nil) {
        self.last = last
        self.daily = daily
        self.weekly = weekly
        self.retainsBefore = retainsBefore
    }

    /// The scheduled backups that nothing keeps, the oldest first.
    ///
    /// - Parameter newest: The one that was just made, which stays even if a clock has gone back.
    package func expired(in series: [Backup], after newest: Backup) -> [BackupID] {
        let older: [Backup] = Self.newestFirst(series).filter {
            $0.id != newest.id && $0.takenAt >= retainsBefore ?? $0.takenAt
        }
        let all: [Backup] = [newest] + older
        var kept: Set<BackupID> = Set(all.prefix(max(last, 1)).map(\.id))
        kept.formUnion(Self.lastHolders(newestFirst: all).keys)
        kept.formUnion(Self.best(of: daily, among: all) { $0 / Self.day })
        // The first day of 1970 was a Thursday.
        kept.formUnion(Self.best(of: weekly, among: all) { ($0 / Self.day + 3) / 7 })
        return older.reversed().map(\.id).filter { !kept.contains($0) }
    }

    /// The scheduled backups that are the last to hold something, with what that is. No count expires them.
    package static func held(in series: [Backup]) -> [BackupID: [BackupItem]] {
        lastHolders(newestFirst: newestFirst(series))
    }

    private static func newestFirst(_ series: [Backup]) -> [Backup] {
        series.filter(\.scheduled).sorted { ($0.takenAt, $0.id) > ($1.takenAt, $1.id) }
    }

    private static func lastHolders(newestFirst backups: [Backup]) -> [BackupID: [BackupItem]] {
        var saved: Set<[String?]> = Set(backups.first?.holdings.map(\.identity) ?? [])
        var holders: [BackupID: [BackupItem]] = [:]
        for backup in backups.dropFirst() {
            let only: [BackupItem] = backup.holdings.filter { saved.insert($0.identity).inserted }
            if !only.isEmpty { holders[backup.id] = only }
        }
        return holders
    }

    /// Of each of the last periods, the newest backup that lacks nothing, or else the newest.
    private static func best(of count: Int, among backups: [Backup], period: (Int64) -> Int64) -> [BackupID] {
        Dictionary(grouping: backups) { period($0.takenAt.milliseconds) }.sorted { $0.key > $1.key }.prefix(count)
            .compactMap { ($0.value.first(where: \.lacks.isEmpty) ?? $0.value.first)?.id }
    }
}

extension Backup {
    /// All that it is known to hold. Older releases have recorded only the ids of volumes.
    package var holdings: [BackupItem] {
        let unnamed: [String] = volumeIDs.map(\.description).filter { id in !holds.contains { $0.id == id } }
        return holds + unnamed.map { BackupItem(.volume, $0, id: $0) }
    }

    /// The backups that count with it: of its stack's series, or of its VM and the VMs that this has succeeded.
    ///
    /// - Parameter backups: A store's finished backups, with the parts of stacks.
    package func series(among backups: [Backup], predecessors: Set<MachineID> = []) -> [Backup] {
        let own: [Backup] = backups.filter { $0.tenant == tenant && $0.stack?.series == stack?.series }
        guard stack != nil else { return own.filter { $0.vmID == vmID || predecessors.contains($0.vmID) } }
        let parts: [BackupID?: [Backup]] = Dictionary(grouping: own.filter(\.isOfMachine), by: \.stack?.backup)
        return own.filter(\.isOfWholeStack).map { (listed: Backup) -> Backup in
            var whole: Backup = listed
            guard whole.holds.isEmpty else { return whole }
            whole.holds = (parts[whole.id] ?? []).map { part in
                part.service.map { BackupItem(.service, $0) } ?? BackupItem(.vm, part.vm)
            }
            return whole
        }
    }
}

extension [Backup] {
    /// The same backups of one store, each with its ``Backup/heldFor``.
    package var markingHeld: [Backup] {
        var held: [BackupID: [BackupItem]] = [:]
        var seen: Set<BackupID> = []
        for backup in sorted(by: { $0.takenAt > $1.takenAt }) where backup.scheduled && !seen.contains(backup.id) {
            let predecessors: Set<MachineID> = backup.stack == nil ? backup.predecessors(among: self) : []
            let series: [Backup] = backup.series(among: self, predecessors: predecessors)
            seen.formUnion(series.map(\.id))
            held.merge(BackupRetention.held(in: series)) { first, _ in first }
        }
        return map { (listed: Backup) -> Backup in
            var backup: Backup = listed
            backup.heldFor = held[backup.id] ?? []
            return backup
        }
    }
}
