package import CoveyModel
package import CoveyNode
package import CoveyRepositories
package import CoveySystem
internal import FoundationEssentials
internal import Glibc
package import Logging

/// Runs a daemon's migrations: those of the store, and then those of its root, which never gets ahead of the store.
package struct FormatUpgrade: Sendable {
    private let store: any Store
    private let state: String
    private let identity: Identity
    private let migrations: [FormatMigration]
    private let migrator: StoreMigrator
    private let faults: FaultPoints
    private let now: @Sendable () -> Timestamp
    private let pool: BlockingPool
    private let logger: Logger

    private var copies: OldFormats { OldFormats(state: state) }

    /// - Parameters:
    ///   - isShared: Whether other daemons may use the store.
    ///   - state: The root's directory for state, whose lock the caller holds.
    package init(
        _ store: any Store, isShared: Bool, state: String, identity: Identity,
        migrations: [FormatMigration] = FormatMigration.all, faults: FaultPoints,
        now: @escaping @Sendable () -> Timestamp, pool: BlockingPool, logger: Logger
    ) {
        self.store = store
        self.state = state
        self.identity = identity
        self.migrations = migrations
        self.faults = faults
        self.now = now
        self.pool = pool
        self.logger = logger
        migrator = StoreMigrator(
            store, local: identity.node, isShared: isShared, migrations: migrations, now: now, reach: faults.reach)
    }

    /// Runs what is due. Nothing else may use the root's files meanwhile.
    package func run() async throws {
        let format = try await migrateStore()
        try await pool.run { try migrateRoot(to: format) }
    }

    /// Migrates the store as soon as every node is upgraded, and removes expired copies.
    ///
    /// Returns when the root's files are due, which needs a restart of the daemon. Otherwise it runs until it is cancelled.
    package func waitForRestart(clock: StoreClock = StoreClock()) async throws {
        var isCurrent = false
        while true {
            do {
                try await pool.run { try copies.expire(at: now()) }
                if isCurrent {
                    try await clock.sleep(clock.elapsed() + .seconds(3600))
                    continue
                }
                let revision = try await store.currentRevision()
                let format = try await migrateStore()
                let due = try await pool.run { try dueInRoot(upTo: format) }
                if due.contains(where: { !$0.files.isEmpty }) { return }
                try await pool.run { try migrateRoot(to: format) }
                isCurrent = format == migrations.last?.format
                if isCurrent { continue }
                try await migrator.waitForChange(after: revision, until: clock.elapsed() + .seconds(60), clock: clock)
            } catch {
                try Task.checkCancellation()
                logger.warning("cannot migrate stored data or expire its old copy", metadata: ["error": "\(error)"])
                try await clock.sleep(clock.elapsed() + .seconds(30))
            }
        }
    }

    private func migrateStore() async throws -> Int {
        try await migrator.run { snapshot in
            let path = try await copies.keep(snapshot.naming(identity.node, identity.instance), pool)
            logger.notice("migrating the store", metadata: ["from": "\(snapshot.header.format)", "copy": "\(path)"])
        }
    }

    private func dueInRoot(upTo format: Int) throws -> [FormatMigration] {
        let reached = try RootFormat.load(state, known: migrations)
        return migrations.filter { $0.format > reached && $0.format <= format }
    }

    private func migrateRoot(to format: Int) throws {
        for migration in try dueInRoot(upTo: format) {
            for (pattern, conversion) in migration.files.sorted(by: { $0.key < $1.key }) {
                for name in try files(matching: pattern) { try convert(name, by: conversion, to: migration.format) }
            }
            try RootFormat.save(migration.format, in: state)
            try faults.reach("format.root-converted")
        }
    }

    /// A file that is not JSON stays as it is, and its reader reports it.
    private func convert(_ name: String, by conversion: FormatMigration.Conversion, to format: Int) throws {
        let path = "\(parentFolder(state))/\(name)"
        let facts = try FileFacts(path)
        guard facts.kind == .file else { return }
        let bytes = try readFile(path, limit: 1 << 30)
        guard let old = try? JSONDecoder().decode(JSONValue.self, from: Data(bytes)) else { return }
        var new = old
        conversion(&new)
        guard new != old else { return }
        try copies.keep(bytes, of: name, format: format - 1)
        try faults.reach("format.file-copied")
        try writeFileAtomically(path, Array(try JSONEncoder().encode(new)), mode: facts.mode)
        try faults.reach("format.file-written")
    }

    /// Paths below the root. A `*` does not match a leading dot.
    private func files(matching pattern: String) throws -> [String] {
        let root = parentFolder(state)
        return try pattern.split(separator: "/").reduce([""]) { directories, part in
            try directories.flatMap { directory -> [String] in
                let path = "\(root)/\(directory)"
                guard fileExists("\(path)/.") else { return [] }
                return try listFolder(path).sorted().filter { fnmatch(String(part), $0, FNM_PERIOD) == 0 }
                    .map { directory.isEmpty ? $0 : "\(directory)/\($0)" }
            }
        }
    }
}
