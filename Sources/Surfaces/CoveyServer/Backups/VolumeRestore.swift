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
    private var target: (service: ReplicatedService, slot: Int)?
    private(set) var notes: [String] = []

    private var context: ServiceContext { source.context }
    private var tenant: Tenant { source.tenant }
    private var repositories: Repositories { context.repositories }

    init(_ found: BackupCatalog.Found, _ catalog: BackupCatalog, progress: @escaping @Sendable (OperationStage) -> Void)
        async throws
    {
        source = BackupSource(catalog: catalog, access: found.access, progress: progress)
        stored = found.stored
        manifest = try await catalog.machineManifest(of: found)
        for (index, volume) in manifest.contents.volumes.enumerated() { names[index] = volume.name }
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
        try context.checkUse(of: service.spec.current.machine, what, in: tenant)
        let slot = given ?? manifest.machine.spec.service?.slot ?? 1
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
            notes.append("volume \(mount.volume) stays as it is: the backup has none at \(mount.path)")
        }
        target = (service, slot)
    }

    /// Errors: all that is in the way; ``OnOtherNode`` if another node has what they replace.
    func check(replaces: Bool, mayForward: Bool) async throws {
        try await repositories.nodes.require(.stackBackups)
        var preflight = Preflight(context, tenant: tenant)
        let replica = try await replica()
        var nodes: Set<NodeID> = []
        for (index, name) in names.sorted(by: { $0.key < $1.key }) {
            try await preflight.attempt { try source.check(volume(index, named: name)) }
            guard let old = try await repositories.volumes.list(tenant).items.first(where: { $0.metadata.name == name })
            else { continue }
            if let node = old.status.node { nodes.insert(node) }
            try await preflight.attempt { try await checkReplaceable(old, replaces: replaces, replica: replica) }
        }
        try await preflight.attempt {
            try await repositories.tenants.volumeAllowance(of: tenant)
                .check(names.keys.map { manifest.contents.volumes[$0].size }, of: [])
        }
        if let (service, slot) = target, service.spec.replicas > 0 {
            var successor = try await repositories.serviceReplicas.survey(service, slot: slot).replica.spec
            successor.volumes.removeAll { names.values.contains($0.volume) }
            try await preflight.checkParts(of: successor)
        }
        try preflight.conclude()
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
            return try await repositories.volumes.swapIn(wanted, stopping: replica()?.metadata.id)
        }
        source.progress(OperationStage(name: "replace", state: .running))
        // A caller that leaves must not leave the old volumes behind.
        try await Caller.evenIfLeft { [self] in for old in replaced { try await discard(old) } }
        notes += replaced.map {
            "the former volume \($0.metadata.labels[RestoredLabel.replaced] ?? "") is in the trash"
        }
        try await waitForReplica(with: Set(ids.values))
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

    /// The VM of the slot.
    private func replica() async throws -> VirtualMachine? {
        guard let (service, slot) = target else { return nil }
        return try await repositories.serviceReplicas.list(of: service.metadata.id).first {
            $0.spec.service?.slot == slot
        }
    }

    private func checkReplaceable(_ old: Volume, replaces: Bool, replica: VirtualMachine?) async throws {
        let name = old.metadata.name
        guard replaces else {
            throw CoveyError(
                .conflict, "volume \(name) already exists", remedy: "add --replace, which moves it to the trash",
                resource: ResourceReference("volume", name))
        }
        try Caller.acting.require(Permission(.volume, .delete), in: tenant, for: "replacing volume \(name)")
        try await context.checkUse(of: old, writes: true, in: tenant)
        try old.checkUnattached(but: replica?.metadata.id)
        try await repositories.tasks.checkUnused(old.metadata, kind: "volume")
        guard let user = try await repositories.volumes.claimants(of: old.metadata.id).first?.metadata.name else {
            return
        }
        throw CoveyError(.conflict, "volume \(name) is used by vm \(user)", remedy: "remove that VM first")
    }

    /// The outcome of the swap may be unknown.
    private func removeUnlessNamed(_ id: VolumeID, spare: String) async throws {
        guard try await ifFound({ try await repositories.volumes.get(id) })?.metadata.name == spare else { return }
        try await source.remove(id)
    }

    private func discard(_ old: Volume) async throws {
        let id = old.metadata.id
        let limit = (target?.service.spec.replacementLimit ?? .zero) + .seconds(900)
        do {
            _ = try await source.poll("waiting for its VM to stop", within: limit) { [repositories] in
                try await ifFound { try await repositories.volumes.get(id) }?.spec.attachments.isEmpty == false
                    ? nil : true
            }
            try await source.remove(id)
        } catch let error as CoveyError {
            throw error.with(
                context: "the backup is restored, but the former volume is still there as \(old.metadata.name)")
        }
    }

    private func waitForReplica(with volumes: Set<VolumeID>) async throws {
        guard let service = target?.service, service.spec.replicas > 0 else { return }
        let name = service.metadata.name
        do {
            _ = try await source.poll("waiting for its replica", within: service.spec.replacementLimit) {
                [repositories] in
                try await repositories.serviceReplicas.list(of: service.metadata.id)
                    .first { $0.takesConnections && volumes.isSubset(of: $0.spec.volumeIDs) }
            }
        } catch let error as CoveyError where error.code == .deadline {
            throw CoveyError(
                .failure, "the backup is restored, but the replica of service \(name) is not ready",
                remedy: "see covey service ls, and covey service logs \(name)")
        }
    }
}
