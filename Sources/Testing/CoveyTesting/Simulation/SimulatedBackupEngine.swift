package import CoveyModel
package import CoveyStorage
package import CoveySystem
internal import Synchronization

/// Keeps backups in memory. Stores with the same location share them.
package final class SimulatedBackupEngine: BackupEngine {
    private struct Entry {
        var stored: StoredBackup
        var location: BackupLocation
        var manifest: (any VersionedManifest)?
        var archive: [UInt8] = []
    }

    /// Is awaited between a backup's archive and its manifest.
    package let beforeManifest = CallbackSlot<@Sendable () async throws -> Void>()
    /// Is awaited before an archive is read.
    package let beforeRead = CallbackSlot<@Sendable (Backup) async throws -> Void>()
    private let entries = Mutex<[Entry]>([])
    private let pool = BlockingPool()

    package init() {}

    /// All backups of all stores, also incomplete ones.
    package var all: [StoredBackup] { entries.withLock { $0.map(\.stored) } }

    package func archive(of id: BackupID) throws -> [UInt8] { try entry(id).archive }

    package func prepare(_ access: BackupAccess) -> BackupStoreStatus { BackupStoreStatus(initialized: true) }

    package func list(_ access: BackupAccess) -> BackupListing {
        BackupListing(entries.withLock { $0.filter { $0.location == access.store.spec.location }.map(\.stored) })
    }

    package func write(_ backup: Backup, to access: BackupAccess, archive: @escaping PipeTransfer) async throws {
        let bytes = try await pool.run {
            let file = try openFile("/tmp", [.readWrite, .unnamed])
            try archive(file.raw)
            return try readFile("/proc/self/fd/\(file.raw)")
        }
        change(backup, in: access) { entry in
            entry.stored.archive = "archive"
            entry.archive = bytes
        }
    }

    package func write(
        _ backup: Backup, to access: BackupAccess, head: @escaping PipeTransfer,
        rest: @escaping @Sendable () async throws -> PipeTransfer
    ) async throws {
        let remainder: PipeTransfer = try await rest()
        try await write(backup, to: access) { pipe in
            try head(pipe)
            try remainder(pipe)
        }
    }

    package func write(_ backup: Backup, to access: BackupAccess, manifest: some VersionedManifest) async throws {
        try await beforeManifest.callback?()
        change(backup, in: access) { entry in
            entry.stored.backup = backup
            entry.stored.manifest = "manifest"
            entry.manifest = manifest
        }
    }

    package func manifest<Manifest: VersionedManifest>(
        _: Manifest.Type, of stored: StoredBackup, in access: BackupAccess
    ) throws -> Manifest {
        guard let manifest = try entry(stored.backup.id).manifest as? Manifest else {
            throw CoveyError(.corrupt, "the manifest of backup \(stored.backup.id) cannot be read")
        }
        return manifest
    }

    package func read(_ stored: StoredBackup, from access: BackupAccess, archive: @escaping PipeTransfer) async throws {
        try await beforeRead.callback?(stored.backup)
        let bytes = try entry(stored.backup.id).archive
        try await pool.run {
            let file = try openFile("/tmp", [.readWrite, .unnamed])
            try writeAll(file.raw, bytes, at: 0, "an archive")
            try archive(file.raw)
        }
    }

    package func remove(_ backups: [StoredBackup], from access: BackupAccess) {
        entries.withLock { $0.removeAll { backups.contains($0.stored) } }
    }

    private func change(_ backup: Backup, in access: BackupAccess, _ body: @Sendable (inout Entry) -> Void) {
        entries.withLock { entries in
            if let index = entries.firstIndex(where: { $0.stored.backup.id == backup.id }) {
                return body(&entries[index])
            }
            var entry = Entry(stored: StoredBackup(backup), location: access.store.spec.location)
            body(&entry)
            entries.append(entry)
        }
    }

    private func entry(_ id: BackupID) throws -> Entry {
        guard let entry = entries.withLock({ $0.first { $0.stored.backup.id == id } }) else {
            throw CoveyError.notFound("backup", "\(id)")
        }
        return entry
    }
}
