internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// Restores the volumes of a VM's backup: under their names, or in the place of those of a service's replica.
///
/// They get their names in one transaction, once all of their data is here. What they replace goes to the trash.
struct VolumeRestore: Sendable {
    private let source: BackupSource
    private let stored: StoredBackup
    private let manifest: BackupManifest
    /// The name that each volume gets, by its position in the backup.
    private var names: [Int: String] = [:]
    private var swap: VolumeSwap
    private(set) var notes: [String] = []

    private var context: ServiceContext { source.context }
    private var tenant: Tenant { source.tenant }
    private var repositories: Repositories { context.repositories }

    init(
        _ found: BackupCatalog.Found, _ catalog: BackupCatalog, disposal: Disposal,
        progress: @escaping @Sendable (OperationStage) -> Void
    ) async throws {
        swap = VolumeSwap(context: catalog.context, tenant: catalog.tenant, disposal: disposal)
        source = BackupSource(catalog: catalog, access: found.access, progress: progress)
        stored = found.stored
        manifest = try await catalog.machineManifest(of: found)
        for (index, volume) in manifest.contents.volumes.enumerated() { names[index] = volume.name }
        notes = manifest.contents.directories.map {
            "directory \($0.path) is left out: only a VM's or a stack's restore has it"
        }
        guard !names.isEmpty else {
            throw CoveyError(
                .invalid, "backup \(stored.backup.id) has no volume",
                remedy: "restore its VM: covey backup restore \(stored.backup.id) --as NAME")
        }
    }

    /// Takes the names of the volumes that a replica writes to at the same paths.
    ///
    /// - Parameter slot: Nil is that of the VM in the backup, or else the first.
    mutating func aim(at name: String, slot given: Int?) async throws {
        try Caller.acting.require(Permission(.service, .change), in: tenant, for: "restoring into a service")
        let service = try await repositories.services.get(tenant, name)
        let what = "service \(service.metadata.name)"
        let slot = given ?? manifest.machine.spec.service?.slot ?? 1
        try swap.aim(at: service, slot: slot)
        guard (1...max(service.spec.replicas, 1)).contains(slot) else {
            throw CoveyError(
                .invalid, "\(what) has no replica \(slot)", remedy: "choose one with --slot, or scale it up")
        }
        let mounts = service.replica(context.ids.next(VirtualMachine.self), slot: slot).spec.writableVolumes
        let volumes = manifest.contents.volumes
        for (index, volume) in volumes.enumerated() {
            names[index] = mounts.first { $0.path == volume.path }?.volume
            if names[index] == nil {
                notes.append("volume \(volume.name) is left out: \(what) writes to none at \(volume.path)")
            }
        }
        guard !names.isEmpty else {
            throw CoveyError(
                .invalid, "\(what) writes to no volume at \(volumes.map(\.path).joined(separator: " or "))",
                remedy: "choose another backup, or restore with --volumes-only")
        }
        for mount in mounts where !names.values.contains(mount.volume) {
            // A volume that has moved to another path would keep its newer data beside the restored ones.
            if let index = volumes.indices.first(where: { names[$0] == nil }) {
                throw CoveyError(
                    .conflict,
                    "the backup has volume \(volumes[index].name) at \(volumes[index].path), but \(what) has "
                        + "\(mount.volume) at \(mount.path)", remedy: "restore with --volumes-only")
            }
            notes.append("volume \(mount.volume) stays as it is: the backup has none at \(mount.path)")
        }
    }

    /// Errors: all that is in the way; ``OnOtherNode`` if another node has what they replace.
    func check(replaces: Bool, mayForward: Bool) async throws {
        try await repositories.nodes.require(.stackBackups)
        var preflight = Preflight(context, tenant: tenant)
        var nodes: Set<NodeID> = []
        for (index, name) in names.sorted(by: { $0.key < $1.key }) {
            try await preflight.attempt { try source.check(volume(index, named: name)) }
            guard let old = try await repositories.volumes.list(tenant).items.first(where: { $0.metadata.name == name })
            else { continue }
            if let node = old.status.node { nodes.insert(node) }
            try await preflight.attempt { try await checkReplaceable(old, replaces: replaces) }
        }
        try await preflight.attempt {
            try await repositories.tenants.volumeAllowance(of: tenant)
                .check(names.keys.map { manifest.contents.volumes[$0].size }, of: [])
        }
        if let (service, slot) = swap.target, service.spec.replicas > 0 {
            var successor = try await repositories.serviceReplicas.survey(service, slot: slot).replica.spec
            successor.volumes.removeAll { names.values.contains($0.volume) }
            try await preflight.checkParts(of: successor)
        }
        try preflight.conclude()
        try await swap.checkTrash(for: present())
        // The replica's other volumes are there too.
        if mayForward, let node = nodes.min(), try await context.silent(among: [node]).isEmpty {
            _ = try await context.gateway.backups(on: node)
        }
    }

    /// Returns the volumes.
    mutating func carryOut() async throws -> [Volume] {
        var selection = BackupSelection(manifest.contents)
        selection.root = nil
        selection.volumes = selection.volumes.filter { names[$0.key] != nil }
        let ids = names.mapValues { _ in context.ids.next(Volume.self) }
        let replaced = try await UndoList.undoingOnFailure { [self] undo in
            try await source.withDisks(of: stored, selection) { disks in
                for (index, id) in ids {
                    let spare = "\(names[index]?.prefix(100) ?? "")-\(id.tail(8))"
                    undo.add { try await removeUnlessNamed(id, spare: spare) }
                    try await source.addVolume(index, in: disks, as: volume(index, named: spare), id: id)
                }
            }
            let wanted = Dictionary(uniqueKeysWithValues: ids.map { ($0.value, names[$0.key] ?? "") })
            // The download has taken space, and the live volumes may have grown.
            try await swap.checkTrash(for: present())
            return try await swap.swapIn(wanted)
        }
        source.progress(OperationStage(name: "replace", state: .running))
        notes += try await swap.finish(replaced, by: Set(ids.values))
        var volumes: [Volume] = []
        for (_, id) in ids.sorted(by: { $0.key < $1.key }) { volumes.append(try await repositories.volumes.get(id)) }
        return volumes
    }

    private func volume(_ index: Int, named name: String) -> BackupVolume {
        var volume = manifest.contents.volumes[index]
        if volume.name != names[index] { volume.labels = volume.labels.withoutOwners }
        volume.name = name
        return volume
    }

    /// The volumes that have the names now.
    private func present() async throws -> [Volume] {
        try await repositories.volumes.list(tenant).items.filter { names.values.contains($0.metadata.name) }
    }

    private func checkReplaceable(_ old: Volume, replaces: Bool) async throws {
        let name = old.metadata.name
        guard replaces else {
            throw CoveyError(
                .conflict, "volume \(name) already exists", remedy: "add --replace, which moves it to the trash",
                resource: ResourceReference("volume", name))
        }
        try await swap.check(old)
    }

    /// The outcome of the swap may be unknown.
    private func removeUnlessNamed(_ id: VolumeID, spare: String) async throws {
        guard try await ifFound({ try await repositories.volumes.get(id) })?.metadata.name == spare else { return }
        try await source.remove(id)
    }
}
