package import CoveyModel

/// A backup as its store lists it.
package struct StoredBackup: Hashable, Sendable {
    package var backup: Backup
    /// The engine's id of the archive; nil if that is missing.
    package var archive: String?
    /// The engine's id of the manifest, which is written last; nil if the backup was interrupted.
    package var manifest: String?

    package init(_ backup: Backup) { self.backup = backup }

    package var isComplete: Bool {
        (archive != nil || backup.isOfWholeStack) && (manifest != nil || backup.stack?.role == .data)
    }
}

/// What could be read of a store's list of backups.
package struct BackupListing: Sendable {
    /// Also the incomplete ones, the oldest first.
    package var backups: [StoredBackup]
    /// Why backups may be missing from the list; nil if none is.
    package var gap: CoveyError?

    package init(_ backups: [StoredBackup], gap: CoveyError? = nil) {
        self.backups = backups
        self.gap = gap
    }
}

/// Reads or writes a pipe. It is called on a thread of its own, and may block.
package typealias PipeTransfer = @Sendable (_ descriptor: Int32) throws -> Void

/// Encrypts, deduplicates and transfers backups.
///
/// Errors: ``ErrorCode/denied`` for a wrong password or a forbidden address, ``ErrorCode/unavailable`` for a server that
/// cannot be reached, ``ErrorCode/exhausted`` for a full disk, ``ErrorCode/corrupt`` for damaged data. None has a secret.
package protocol BackupEngine: Sendable {
    /// Opens a store's repository, or creates it if there is none.
    func prepare(_ access: BackupAccess) async throws -> BackupStoreStatus

    /// The backups that can be read. A damaged one does not hide the others.
    func list(_ access: BackupAccess) async throws -> BackupListing

    /// Stores a backup's archive. `archive` may be called again, and then starts from the beginning.
    func write(_ backup: Backup, to access: BackupAccess, archive: @escaping PipeTransfer) async throws

    /// The same for an archive of which only the beginning exists yet. `rest` is called once, and returns when it can
    /// write the remainder.
    func write(
        _ backup: Backup, to access: BackupAccess, head: @escaping PipeTransfer,
        rest: @escaping @Sendable () async throws -> PipeTransfer
    ) async throws

    /// Stores a backup's manifest, which must come last. A list has the `backup` that it was stored with.
    func write(_ backup: Backup, to access: BackupAccess, manifest: some VersionedManifest) async throws

    /// Errors: also ``ErrorCode/unsupported`` for a newer format.
    func manifest<Manifest: VersionedManifest>(_: Manifest.Type, of stored: StoredBackup, in access: BackupAccess)
        async throws -> Manifest

    /// Reads a backup's archive, which `archive` must read to its end. All data is checked against its hash.
    func read(_ stored: StoredBackup, from access: BackupAccess, archive: @escaping PipeTransfer) async throws

    /// Deletes backups, and then the data that only they have. One that cannot be deleted keeps its data.
    func remove(_ backups: [StoredBackup], from access: BackupAccess) async throws
}

extension [StoredBackup] {
    /// These backups of stacks with all their parts. Each comes before its parts, and so is deleted first.
    package func withParts(of wholes: Set<BackupID>) -> [StoredBackup] {
        let all = filter { $0.backup.stack.map { wholes.contains($0.backup) } == true }
        return all.filter(\.backup.isOfWholeStack) + all.filter { !$0.backup.isOfWholeStack }
    }
}

/// The disks that are taken from an archive, each with the lengths that it may have.
package struct BackupSelection: Sendable {
    /// The root disk or the image; nil skips it.
    package var root: ClosedRange<Int64>?
    /// By their positions in the archive.
    package var volumes: [Int: ClosedRange<Int64>] = [:]
    /// The directories, by their positions too.
    package var directories: [Int: ByteCount] = [:]

    /// Of nothing, which only checks the archive.
    package init() {}

    /// Of all disks of a VM.
    package init(_ contents: BackupContents) {
        root = contents.rootDisk.bytes...contents.rootDisk.bytes
        for (index, volume) in contents.volumes.enumerated() { volumes[index] = volume.size.bytes...volume.size.bytes }
    }
}
