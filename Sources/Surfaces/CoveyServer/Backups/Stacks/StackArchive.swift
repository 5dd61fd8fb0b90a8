internal import CoveyModel
internal import CoveyStorage

/// A stack's backup in its store: its manifest, and its parts.
struct StackArchive: Sendable {
    let source: BackupSource
    let backup: Backup
    let manifest: StackManifest
    private let parts: [BackupID: StoredBackup]

    /// Errors: ``ErrorCode/corrupt`` if a part is missing.
    init(_ found: BackupCatalog.Found, _ catalog: BackupCatalog, progress: @escaping @Sendable (OperationStage) -> Void)
        async throws
    {
        source = BackupSource(catalog: catalog, access: found.access, progress: progress)
        backup = found.stored.backup
        guard backup.isOfWholeStack else {
            throw CoveyError(
                .invalid, "backup \(backup.id) is of vm \(backup.vm), and not of a stack",
                remedy: "restore it with covey backup restore \(backup.id)")
        }
        manifest = try await catalog.gateway.engine.manifest(StackManifest.self, of: found.stored, in: found.access)
        let complete = try await catalog.parts(of: found).filter(\.isComplete)
        parts = Dictionary(complete.map { ($0.backup.id, $0) }) { first, _ in first }
        for id in manifest.parts { _ = try part(id) }
    }

    func part(_ id: BackupID) throws(CoveyError) -> StoredBackup {
        guard let part = parts[id] else {
            throw CoveyError(
                .corrupt, "backup \(backup.id) lacks its part \(id)", remedy: "use an earlier one, with --at")
        }
        return part
    }

    /// What the part of a VM has.
    func contents(of id: BackupID) async throws -> BackupContents {
        let found = BackupCatalog.Found(stored: try part(id), access: source.access)
        let manifest = try await source.catalog.machineManifest(of: found)
        try source.check(manifest.architecture)
        return manifest.contents
    }

    /// Reads all of its data, which the engine checks against its hashes.
    func verify() async throws {
        for id in manifest.machines.compactMap(\.part) { _ = try await contents(of: id) }
        for (index, id) in manifest.parts.enumerated() {
            let stage = "checking part \(index + 1) of \(manifest.parts.count)"
            try await source.withDisks(of: try part(id), BackupSelection(), stage: stage) { _ in }
        }
    }
}
