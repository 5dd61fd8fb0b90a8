internal import CoveyModel
internal import CoveyStorage

/// A stack's backup in its store: its manifest, and its parts.
struct StackArchive: Sendable {
    let source: BackupSource
    let backup: Backup
    /// After ``complete(except:from:)``, also with what earlier backups have added.
    private(set) var manifest: StackManifest
    /// What it declares and does not have.
    private(set) var lacks: [BackupItem]
    /// The VMs' parts that have volumes and directories; the first one with a name counts.
    private(set) var carriers: [StackManifest.Entry<VirtualMachine>]
    /// The earlier backups that it takes something from.
    private(set) var earlier: [BackupID] = []
    private(set) var notes: [String] = []
    /// All finished backups and parts of the stack.
    private let stored: [BackupID: StoredBackup]

    /// Errors: ``ErrorCode/corrupt`` if a part is missing.
    init(_ found: BackupCatalog.Found, _ catalog: BackupCatalog, progress: @escaping @Sendable (OperationStage) -> Void)
        async throws
    {
        let whole: Backup = found.stored.backup
        source = BackupSource(catalog: catalog, access: found.access, progress: progress)
        backup = whole
        guard whole.isOfWholeStack else {
            throw CoveyError(
                .invalid, "backup \(whole.id) is of vm \(whole.vm), and not of a stack",
                remedy: "restore it with covey backup restore \(whole.id)")
        }
        manifest = try await catalog.gateway.engine.manifest(StackManifest.self, of: found.stored, in: found.access)
        let all: [StoredBackup] = try await catalog.gateway.engine.list(found.access).backups.filter {
            $0.isComplete && $0.backup.tenant == whole.tenant && $0.backup.stack?.name == whole.stack?.name
        }
        stored = Dictionary(all.map { ($0.backup.id, $0) }) { first, _ in first }
        lacks = manifest.scope == nil ? manifest.undelivered : whole.lacks
        carriers = manifest.machines
        guard stored[whole.id] != nil else { throw CoveyError.deletedMeanwhile(whole.id) }
        for id in manifest.parts { _ = try part(id) }
    }

    /// The directories that its members write to, if it is from a release that backed up none.
    var unsavedDirectories: [BackupItem] {
        guard manifest.scope == nil else { return [] }
        return (manifest.machines.map(\.resource.spec) + manifest.services.map(\.spec.current.machine))
            .flatMap(\.directoryItems).distinct
    }

    /// The same options with the directories and members that their names mean. Errors: ``ErrorCode/invalid``.
    ///
    /// - Parameter lacking: What the backup itself lacks.
    func resolving(_ given: RestoreOptions, lacking: [BackupItem]) throws -> RestoreOptions {
        var options: RestoreOptions = given
        let specs: [MachineSpec] =
            manifest.machines.map(\.resource.spec) + manifest.services.map(\.spec.current.machine)
        try ScopeNames(shares: specs.flatMap(\.shares), volumes: manifest.volumes.map(\.resource), lacking: lacking)
            .resolve(&options)
        return options
    }

    /// Takes each thing that it lacks from the newest earlier backup that has it.
    ///
    /// - Parameter pinned: The backups that an earlier attempt has chosen; nil for a first one.
    mutating func complete(except excluded: [String], from pinned: [BackupID]?) async throws {
        lacks.removeAll { excluded.contains($0.name) }
        let candidates: [StoredBackup] = stored.values
            .filter { $0.backup.isOfWholeStack && backup.follows($0.backup) && pinned?.contains($0.backup.id) != false }
            .filter { $0.backup.stack?.series == backup.stack?.series || backup.stack?.lineage != nil }
            .sorted { $0.backup.takenAt > $1.backup.takenAt }
        for candidate in candidates {
            let holds: [BackupItem] = candidate.backup.holds
            // Older releases have not listed what a backup holds.
            let wanted: [BackupItem] = lacks.filter { item in
                holds.isEmpty ? item.kind != .directory : holds.contains { $0.name == item.name }
            }
            guard !wanted.isEmpty else { continue }
            let older: StackManifest = try await source.catalog.gateway.engine.manifest(
                StackManifest.self, of: candidate, in: source.access)
            // A restore writes only the directories that a member mounts.
            let specs: [MachineSpec] =
                manifest.machines.map(\.resource.spec) + manifest.services.map(\.spec.current.machine)
            let mounted: Set<String> = Set(specs.flatMap(\.shares).map(\.plainHostPath))
            let found: [BackupItem] = wanted.filter {
                $0.kind == .directory ? mounted.contains($0.name) && holds.contains(.directory, $0.name) : older.has($0)
            }
            guard !found.isEmpty else { continue }
            let before: [BackupItem] = manifest.items
            for item in found where item.kind != .directory { manifest.take(item, from: older) }
            let added: [BackupItem] =
                manifest.items.filter { !before.contains($0) } + found.filter { $0.kind == .directory }
            carriers += older.machines.filter { Self.carries($0.resource, anyOf: added) }
            earlier.append(candidate.backup.id)
            lacks.removeAll { found.contains($0) || $0.kind != .directory && manifest.has($0) }
            let age: Duration = .seconds(
                max(backup.takenAt.since(candidate.backup.takenAt).wholeMilliseconds / 1000, 1))
            notes += added.map {
                "\($0) comes from backup \(candidate.backup.id) of \(candidate.backup.takenAt), which is \(age.text) older"
            }
        }
        for id in manifest.parts + carriers.compactMap(\.part) { _ = try part(id) }
    }

    func part(_ id: BackupID) throws(CoveyError) -> StoredBackup {
        guard let part = stored[id] else {
            throw CoveyError(
                .corrupt, "backup \(backup.id) lacks its part \(id)", remedy: "use an earlier one, with --at")
        }
        return part
    }

    func isEarlier(_ part: BackupID) -> Bool { stored[part]?.backup.stack?.backup != backup.id }

    /// What the part of a VM has.
    func contents(of id: BackupID) async throws -> BackupContents {
        let found = BackupCatalog.Found(stored: try part(id), access: source.access)
        let manifest = try await source.catalog.machineManifest(of: found)
        try source.check(manifest.architecture)
        return manifest.contents
    }

    /// Reads its data, which the engine checks against its hashes.
    ///
    /// - Parameter read: The parts that are read otherwise.
    func verify(except read: Set<BackupID> = []) async throws {
        let machines: [BackupID] = carriers.compactMap(\.part).filter { !read.contains($0) }
        for id in machines { _ = try await contents(of: id) }
        let parts: [BackupID] = Set(manifest.parts + machines).subtracting(read).sorted()
        for (index, id) in parts.enumerated() {
            let stage = "checking part \(index + 1) of \(parts.count)"
            try await source.withDisks(of: try part(id), BackupSelection(), stage: stage) { _ in }
        }
    }

    private static func carries(_ machine: VirtualMachine, anyOf items: [BackupItem]) -> Bool {
        items.contains { item in
            switch item.kind {
            case .vm: machine.metadata.name == item.name
            case .service: machine.spec.service?.name == item.name
            case .volume: machine.spec.declaredVolumes.contains { $0.volume == item.name }
            case .directory: machine.spec.shares.contains { $0.plainHostPath == item.name }
            }
        }
    }
}

extension MachineSpec {
    /// The host directories that it keeps data in.
    var directoryItems: [BackupItem] { shares.filter(\.holdsData).map { BackupItem(.directory, $0.plainHostPath) } }
}
