package import CoveyModel
internal import CoveyRepositories
package import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc
internal import Synchronization

/// Keeps backups in restic repositories, by running restic 0.14 or later.
///
/// A backup is two snapshots: the archive, and then the manifest. restic saves a snapshot of its standard input even if the
/// writer has died, so only the manifest shows that the archive is complete.
package struct Restic: BackupEngine {
    private struct Format: Decodable { var version: Int }

    private static let largestOutput = 64 << 20
    private static let handOverMicroseconds: UInt32 = 10_000
    private static let mostReads: Int = 3
    private static let deletionLimit: Duration = .seconds(600)

    private let commands: ResticCommands
    /// restic needs about 100 MiB for its key derivation, so a tenant's short commands run one at a time.
    private let queries = Turns<String>()

    /// - Parameter scratch: A directory for temporary files, which is emptied when the daemon starts.
    package init(scratch: String) {
        commands = ResticCommands(scratch: scratch)
        // A write to a restic that has exited must fail, and not end this process.
        _ = signal(SIGPIPE, SIG_IGN)
    }

    package func prepare(_ access: BackupAccess) async throws -> BackupStoreStatus {
        do {
            _ = try await query(["cat", "config"], access)
            return BackupStoreStatus(initialized: false)
        } catch let failure as ResticFailure where failure.kind == .noRepository {
            // This refuses a location that has a repository, in case that was only unreadable.
            _ = try await explained(access) { try await commands.run(["init"], access) }
            return BackupStoreStatus(initialized: true)
        } catch let failure as ResticFailure {
            throw failure.error(for: access)
        }
    }

    package func list(_ access: BackupAccess) async throws -> BackupListing {
        let arguments: [String] = ["snapshots", "--json"]
        let (output, warnings) = try await explained(access) {
            try await rereading(access) {
                try await query(arguments, access)
            } isDoubtful: {
                $0.warnings.unreadSnapshot != nil
            }
        }
        let backups = try SnapshotTags.backups(inListing: output, of: access.store.metadata.name)
        let gap = warnings.unreadSnapshot?.error(for: access)
        // The store must not pass for an empty one.
        if backups.isEmpty, let gap { throw gap }
        return BackupListing(backups, gap: gap)
    }

    package func write(_ backup: Backup, to access: BackupAccess, archive: @escaping PipeTransfer) async throws {
        try await save(.archive, of: backup, to: access, .input(archive))
    }

    package func write(
        _ backup: Backup, to access: BackupAccess, head: @escaping PipeTransfer,
        rest: @escaping @Sendable () async throws -> PipeTransfer
    ) async throws {
        let remainder: Guarded<Result<PipeTransfer, any Error>?> = Guarded(nil)
        let whole: PipeTransfer = { pipe in
            try head(pipe)
            while true {
                if let known = remainder.use({ $0 }) { return try known.get()(pipe) }
                // A transfer has a thread of its own, which cannot await. The deadlines of `rest` end this wait.
                usleep(Self.handOverMicroseconds)
            }
        }
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask {
                do {
                    let transfer: PipeTransfer = try await rest()
                    remainder.use { $0 = .success(transfer) }
                } catch {
                    remainder.use { $0 = .failure(error) }
                    throw error
                }
            }
            group.addTask {
                try await save(
                    .archive, of: backup, to: access, .input(whole, isWaiting: { remainder.use { $0 == nil } }))
            }
        }
    }

    package func write(_ backup: Backup, to access: BackupAccess, manifest: some VersionedManifest) async throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted]
        let text = Array(try encoder.encode(manifest))
        try await save(.manifest, of: backup, to: access, .input({ try writeAll($0, text) }))
    }

    package func manifest<Manifest: VersionedManifest>(
        _: Manifest.Type, of stored: StoredBackup, in access: BackupAccess
    ) async throws -> Manifest {
        let arguments = try Self.dump(.manifest, stored.manifest, of: stored)
        let text = Data(
            try await explained(access, reading: stored) {
                try await rereading(access) { try await query(arguments, access).output }
            })
        do {
            let version = try JSONDecoder().decode(Format.self, from: text).version
            guard version <= Manifest.currentVersion else {
                throw CoveyError(
                    .unsupported, "backup \(stored.backup.id) has format \(version), which this version cannot read",
                    remedy: "upgrade Covey")
            }
            return try FormatMigration.decode(Manifest.self, manifest: Array(text))
        } catch is DecodingError {
            throw CoveyError(
                .corrupt, "the manifest of backup \(stored.backup.id) cannot be read", remedy: "use another backup")
        }
    }

    package func read(_ stored: StoredBackup, from access: BackupAccess, archive: @escaping PipeTransfer) async throws {
        let arguments = try Self.dump(.archive, stored.archive, of: stored)
        _ = try await explained(access, reading: stored) {
            // The lock keeps retention from moving data during a long download.
            do {
                return try await commands.runLocking(arguments, access, .output(archive), patience: .seconds(60))
            } catch let
                failure as ResticFailure where failure.isAboutLock
            {
                // The store is read-only or full, or a host has died while it had the exclusive lock.
                return try await rereading(access) {
                    try await commands.run(["--no-lock"] + arguments, access, .output(archive))
                }
            }
        }
    }

    package func remove(_ backups: [StoredBackup], from access: BackupAccess) async throws {
        let snapshots = backups.compactMap(\.manifest) + backups.compactMap(\.archive)
        guard !snapshots.isEmpty else { return }
        try await explained(access) {
            // With --prune, restic 0.17 and 0.18 also delete the data of a snapshot that they have failed to delete.
            let forgetting = try await commands.runLocking(["forget"] + snapshots, access, patience: .seconds(60))
            if let failure = forgetting.undeletedFile { throw failure }
            let left = try await list(access).backups.flatMap { [$0.manifest, $0.archive] }
            if let kept = snapshots.first(where: { left.contains($0) }) {
                throw ResticFailure(.notDeleted, line: "snapshot \(kept) is still listed")
            }
            let pruning = try await commands.runLocking(["prune"], access, patience: .seconds(60))
            if let failure = pruning.undeletedFile { throw failure }
        }
    }

    private func save(
        _ part: SnapshotTags.Part, of backup: Backup, to access: BackupAccess, _ content: ResticProcess.Pipe
    ) async throws {
        let arguments =
            ["backup", "--stdin", "--stdin-filename", part.file, "--host", "covey", "--force"]
            + SnapshotTags.tags(of: backup, part).flatMap { ["--tag", $0] }
        _ = try await explained(access) {
            try await commands.runLocking(arguments, access, content, patience: .seconds(1800))
        }
    }

    private static func dump(_ part: SnapshotTags.Part, _ snapshot: String?, of stored: StoredBackup) throws -> [String]
    {
        guard let snapshot else { throw CoveyError(.corrupt, "backup \(stored.backup.id) is incomplete") }
        return ["dump", snapshot, "/\(part.file)"]
    }

    /// The output of a short command that only reads. It takes no lock, so it works on a read-only or locked store.
    private func query(_ arguments: [String], _ access: BackupAccess) async throws
        -> (output: [UInt8], warnings: ResticWarnings)
    {
        let output = Mutex<[UInt8]>([])
        let collect: PipeTransfer = { pipe in
            while let part = try readSome(pipe), !part.isEmpty {
                let count = output.withLock { bytes in
                    bytes += part
                    return bytes.count
                }
                guard count <= Self.largestOutput else { throw CoveyError(.exhausted, "restic printed over 64 MiB") }
            }
        }
        let warnings = try await queries.run(access.store.metadata.tenant) {
            try await commands.run(["--no-lock"] + arguments, access, .output(collect))
        }
        return (output.withLock { $0 }, warnings)
    }

    /// Repeats a read without a lock that has met damage, which may have been a deletion that moves the store's files.
    private func rereading<T>(
        _ access: BackupAccess, _ read: () async throws -> T, isDoubtful: (T) -> Bool = { _ in false }
    )
        async throws -> T
    {
        for _ in 1..<Self.mostReads {
            do {
                let result: T = try await read()
                if !isDoubtful(result) { return result }
            } catch let failure as ResticFailure where failure.kind == .damaged {}
            do {
                // It gets its lock when the deletion has ended.
                try await commands.runLocking(["cat", "config"], access, patience: Self.deletionLimit)
            } catch is ResticFailure {
                // The store is read-only, and the next read says what else may be wrong.
            }
        }
        return try await read()
    }

    /// The same as ``explained(_:_:)``, but a backup that has been deleted meanwhile is not a damaged one.
    private func explained<T>(_ access: BackupAccess, reading stored: StoredBackup, _ body: () async throws -> T)
        async throws -> T
    {
        do { return try await explained(access, body) } catch let error as CoveyError
            where error.code == .corrupt || error.code == .failure
        {
            guard let listing = try? await list(access), listing.gap == nil,
                !listing.backups.contains(where: { $0.backup.id == stored.backup.id })
            else { throw error }
            throw CoveyError.deletedMeanwhile(stored.backup.stack?.backup ?? stored.backup.id)
        }
    }

    private func explained<T>(_ access: BackupAccess, _ body: () async throws -> T) async throws -> T {
        do { return try await body() } catch let failure as ResticFailure { throw failure.error(for: access) }
    }
}
