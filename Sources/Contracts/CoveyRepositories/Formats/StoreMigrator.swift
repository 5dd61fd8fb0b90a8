package import CoveyModel

/// Brings a store to the newest format that all of its nodes know. Several daemons may do that at the same time.
package struct StoreMigrator: Sendable {
    private let core: RepositoryCore
    private let local: NodeID?
    private let isShared: Bool
    private let migrations: [FormatMigration]
    private let reach: @Sendable (String) throws -> Void

    /// - Parameters:
    ///   - local: The node that runs this program, whatever its record says.
    ///   - isShared: Whether other daemons may use the store.
    ///   - reach: Is called with the name of each finished step.
    package init(
        _ store: any Store, local: NodeID?, isShared: Bool, migrations: [FormatMigration] = FormatMigration.all,
        now: @escaping @Sendable () -> Timestamp, reach: @escaping @Sendable (String) throws -> Void = { _ in }
    ) {
        core = RepositoryCore(store: store, ids: IdentifierSource(time: now), now: now, pause: RepositoryCore.jitter)
        self.local = local
        self.isShared = isShared
        self.migrations = migrations
        self.reach = reach
    }

    /// Finishes an interrupted migration, runs those that are due, and returns the format that all records then have.
    ///
    /// - Parameter keepCopy: Gets the store before its first change. If it throws, nothing is changed.
    /// - Throws: ``ErrorCode/unsupported`` for the store of a newer program.
    @discardableResult
    package func run(keepCopy: (StoreSnapshot) async throws -> Void) async throws -> Int {
        // Each pass takes one step from the stored mark, so a lost race or a kill only repeats a step.
        while true {
            guard let entry = try await core.store.get(KeySpace.format) else { return StoreFormat.initial }
            var mark = try StoreFormat.format.decode(entry.value)
            try mark.check(known: migrations.last?.format ?? StoreFormat.cluster)
            if let reached = mark.reached {
                let next = migrations.first { $0.format > reached && $0.format <= mark.oldest }
                if let next { try await convert(next) }
                mark.reached = next?.format
                try await replace(entry, by: mark, step: next == nil ? "format.finished" : "format.converted")
                continue
            }
            guard let target = try await commonFormat(above: mark.oldest) else { return mark.oldest }
            let snapshot = try await StoreSnapshot(of: core.store)
            // Another daemon may have begun in the meantime.
            guard snapshot.header.format == mark.oldest else { continue }
            try await keepCopy(snapshot)
            try reach("format.copied")
            // From here on, older programs refuse the store.
            let begun = StoreFormat(oldest: target, program: CoveyVersion.current, reached: mark.oldest)
            try await replace(entry, by: begun, step: "format.begun")
        }
    }

    /// Waits until a migration may have become due, or until a time.
    package func waitForChange(after revision: Revision, until time: Duration, clock: StoreClock) async throws {
        try await core.store.changed([KeySpace.nodes, KeySpace.format], after: revision, until: time, clock: clock)
    }

    /// Nil if there is no newer one. Silent nodes count, since they may return.
    private func commonFormat(above format: Int) async throws -> Int? {
        let due = migrations.filter { $0.format > format }
        guard isShared, !due.isEmpty else { return due.last?.format }
        // A migration may change the records of nodes too, so they are read as JSON. An unreadable one knows no format.
        let others = try await core.store.list(KeySpace.nodes).entries.filter { $0.key != local.map(KeySpace.node) }
        let features = others.map { entry in
            (try? RecordCoding.decode(JSONValue.self, entry.value))?["data"]?["status"]?["features"]?.elements ?? []
        }
        return due.last { migration in features.allSatisfy { $0.contains(.string(migration.feature)) } }?.format
    }

    /// A migration may move a record to another key, so nothing is deleted until everything is written.
    private func convert(_ migration: FormatMigration) async throws {
        try await core.settle("migrating the store to format \(migration.format)") { () async throws -> Void? in
            var entries: [StoreEntry] = []
            try await StoreSnapshot(of: core.store).pages { entries += $0 }
            var records = StoredRecords(entries)
            migration.records(&records)
            let (writes, deletions) = try records.transactions()
            guard try await commit(writes), try await commit(deletions) else { return nil }
            return ()
        }
    }

    /// Returns false if another writer has changed one of their keys.
    private func commit(_ transactions: [Transaction]) async throws -> Bool {
        var isComplete = true
        for transaction in transactions {
            if try await !core.store.transact(transaction).succeeded { isComplete = false }
            try reach("format.written")
        }
        return isComplete
    }

    private func replace(_ entry: StoreEntry, by mark: StoreFormat, step: String) async throws {
        var draft = Draft()
        draft.replace(entry, try StoreFormat.format.encode(mark))
        _ = try await core.settle("storing the format") { try await core.store.transact(draft.transaction) }
        try reach(step)
    }
}
