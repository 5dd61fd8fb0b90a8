package import CoveyModel
package import CoveyStorage
package import CoveySystem
internal import Synchronization

/// Keeps backups in memory. Stores with the same location share them.
package final class SimulatedBackupEngine: BackupEngine {
    private struct Entry {
        var stored: StoredBackup
        var location: BackupLocation
        var manifest: BackupManifest
        var archive: [UInt8]
    }

    /// Is awaited between a backup's archive and its manifest.
    package let beforeManifest = CallbackSlot<@Sendable () async throws -> Void>()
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

    package func write(
        _ backup: Backup, _ manifest: BackupManifest, to access: BackupAccess, archive: @escaping PipeTransfer
    ) async throws {
        let bytes = try await pool.run {
            let file = try openFile("/tmp", [.readWrite, .unnamed])
            try archive(file.raw)
            return try readFile("/proc/self/fd/\(file.raw)")
        }
        var stored = StoredBackup(backup)
        stored.archive = "archive"
        let entry = Entry(stored: stored, location: access.store.spec.location, manifest: manifest, archive: bytes)
        entries.withLock { $0.append(entry) }
        try await beforeManifest.callback?()
        entries.withLock { entries in
            for index in entries.indices where entries[index].stored == entry.stored {
                entries[index].stored.manifest = "manifest"
            }
        }
    }

    package func manifest(of stored: StoredBackup, in access: BackupAccess) throws -> BackupManifest {
        try entry(stored.backup.id).manifest
    }

    package func read(_ stored: StoredBackup, from access: BackupAccess, archive: @escaping PipeTransfer) async throws {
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

    private func entry(_ id: BackupID) throws -> Entry {
        guard let entry = entries.withLock({ $0.first { $0.stored.backup.id == id } }) else {
            throw CoveyError.notFound("backup", "\(id)")
        }
        return entry
    }
}
