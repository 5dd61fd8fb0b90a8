/// Where the series of a restored stack comes from.
package struct BackupLineage: Hashable, Codable, Sendable {
    /// A series whose backups up to an instant belong to the stack's past.
    package struct Ancestor: Hashable, Codable, Sendable {
        package var series: BackupSeries
        package var until: Timestamp

        package init(series: BackupSeries, until: Timestamp) {
            self.series = series
            self.until = until
        }
    }

    private static let mostAncestors: Int = 32

    /// The backup that was restored.
    package var parent: BackupID
    /// The oldest first.
    package var ancestors: [Ancestor]

    package init(parent: BackupID, ancestors: [Ancestor]) {
        self.parent = parent
        self.ancestors = ancestors
    }

    /// - Parameter replaced: The stack that had the name here. Its series ends now.
    package init(restoring backup: Backup, over replaced: StackSpec?, at now: Timestamp) {
        var all: [Ancestor] = (backup.stack?.lineage?.ancestors ?? []) + (replaced?.lineage?.ancestors ?? [])
        if let series = backup.stack?.series { all.append(Ancestor(series: series, until: backup.takenAt)) }
        if let replaced { all.append(Ancestor(series: replaced.series, until: now)) }
        let ends: [BackupSeries: Timestamp] = Dictionary(all.map { ($0.series, $0.until) }, uniquingKeysWith: max)
        let sorted: [Ancestor] = ends.map { Ancestor(series: $0.key, until: $0.value) }.sorted {
            ($0.until, $0.series) < ($1.until, $1.series)
        }
        self.init(parent: backup.id, ancestors: sorted.suffix(Self.mostAncestors))
    }
}

extension Backup {
    /// Whether another backup of a stack with its name is part of its past.
    ///
    /// A stack that was not restored follows whatever had ended before it began.
    package func follows(_ other: Backup) -> Bool {
        guard let own = stack, let series = other.stack?.series else { return false }
        if series == own.series { return (other.takenAt, other.id) < (takenAt, id) }
        guard let lineage = own.lineage else { return other.takenAt.milliseconds <= Int64(own.series.high >> 16) }
        return lineage.ancestors.contains { $0.series == series && other.takenAt <= $0.until }
    }
}

extension [Backup] {
    /// Of the backups of one stack, those that no other follows, the oldest first. Two are two stacks that have run
    /// side by side.
    package var heads: [Backup] {
        let newest: [Backup] = Dictionary(grouping: self, by: \.stack?.series).values
            .compactMap { $0.max { ($0.takenAt, $0.id) < ($1.takenAt, $1.id) } }.sorted { $0.takenAt < $1.takenAt }
        let open: [Backup] = newest.filter { backup in !newest.contains { $0.follows(backup) } }
        return open.isEmpty ? newest : open
    }
}
