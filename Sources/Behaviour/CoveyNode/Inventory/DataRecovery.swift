internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// Gives quarantined data a record again.
struct DataRecovery: Sendable {
    let inventory: NodeInventory
    let disks: any MachineDiskStore
    let layers: DiskLayers
    let supervisor: any ProcessSupervisor

    var node: NodeContext { inventory.node }
    var repositories: Repositories { inventory.repositories }

    /// Nil keeps the name or the tenant that the data had.
    func recover(_ data: NodeInventory.Quarantined, as name: String?, in tenant: Tenant?) async throws
        -> ResourceReference
    {
        let (entry, note) = (data.entry, data.note)
        guard let name = name ?? note.name, let id = MachineID(entry.id) else {
            throw CoveyError(.invalid, "the name of this \(entry.kind.rawValue) is not known", remedy: "add --as NAME")
        }
        let tenant = try tenant ?? note.tenant.map { try Tenant($0) } ?? .standard
        let isItself = name == note.name && "\(tenant)" == note.tenant
        func metadata<Subject>(_ id: Identifier<Subject>) -> Metadata<Subject> {
            Metadata(
                id: id, name: name, tenant: "\(tenant)", labels: note.restoredLabels(entry.kind, isItself: isItself),
                createdAt: node.clock.now())
        }
        let ids = repositories.inventories
        do {
            switch entry.kind {
            case .vm, .replica:
                try await recoverMachine(data, id, metadata(ids.nextID(VirtualMachine.self)), isItself: isItself)
            case .volume: try await recoverVolume(data, metadata(ids.nextID(Volume.self)), isItself: isItself)
            case .snapshot: try await recoverSnapshot(note, metadata(id.retyped()))
            case .image: try await recoverImage(note, metadata(id.retyped()))
            case .kernel: try await recoverKernel(note, metadata(id.retyped()))
            }
        } catch let error as CoveyError
            where error.code == .conflict && error.resource == ResourceReference(entry.kind.rawValue, name)
        {
            throw CoveyError(
                .conflict, error.message, remedy: "choose another name with --as", resource: error.resource)
        }
        try await inventory.change { $0.retained.remove(entry.id) }
        return ResourceReference(entry.kind.rawValue, name)
    }

    /// It gets a new id, since the VM that it was may exist on another node.
    private func recoverMachine(
        _ data: NodeInventory.Quarantined, _ old: MachineID, _ metadata: Metadata<VirtualMachine>, isItself: Bool
    ) async throws {
        let tenant = try Tenant(metadata.tenant)
        let source = data.entry.path
        guard var spec = data.note.machine else { throw Self.undescribed(data.entry.kind) }
        guard try await node.pool.run({ try listFolder(source).contains { $0.hasPrefix("root") } }) else {
            throw CoveyError(.conflict, "\(source) has no root disk", remedy: "purge it")
        }
        if data.entry.suffix.isEmpty { try await requireUnused(by: old) }
        // A member of a stack keeps the rules of its file, but never fails over unasked.
        let isMember = isItself && metadata.labels.stackName != nil && spec.placement?.nodeID ?? node.id == node.id
        var placement = isMember ? spec.placement : nil
        placement?.onPartition = nil
        placement?.replicateMilliseconds = nil
        placement?.maxReplicaAgeMilliseconds = nil
        spec.placement = placement?.unlessDefault
        spec.source = nil
        spec.volumes = []
        spec.startAtBoot = false
        spec.service = nil
        spec.nextKernel = nil
        if let kernel = spec.kernelID, try await ifFound({ try await repositories.kernels.get(kernel) }) == nil {
            guard let standard = try await repositories.kernels.getDefault(tenant) else {
                throw CoveyError(.conflict, "its kernel has no record", remedy: "first recover kernel:\(kernel)")
            }
            (spec.kernel, spec.kernelID) = (nil, standard.metadata.id)
        }
        let networks = try await repositories.networks.list(tenant).items
        spec.networks = spec.networks.compactMap { attachment in
            networks.first { $0.metadata.name == attachment.network }
                .map { NetworkAttachment(network: attachment.network, networkID: $0.metadata.id) }
        }
        try await requireImage(spec.imageID, for: metadata.tenant) {
            try await repositories.tenants.checkRoom(for: [spec], replacing: [], in: tenant)
            try Self.requireFree(metadata, .vm, among: await repositories.machines.list(tenant).items.map(\.metadata))
        }
        try await disks.release(at: "\(source)/root")
        let target = node.layout.folder(metadata.id)
        // The disk is in its place before the record exists, so the VM never starts without it.
        try await committing(RecoveryIntent(kind: .vm, id: metadata.id, source: source), data.note) { [spec] in
            try await layers.withChainsLocked {
                try await node.pool.run {
                    for name in ["handle.json", "run.json", "copy-guest.json", "suspended", "outgoing", "move", "task"]
                    {
                        try removeTree("\(source)/\(name)")
                    }
                    try check("rename", target) { rename(source, target) }
                    try syncFolder(parentFolder(target))
                }
            }
            try node.faults.reach("recover.placed")
            try await repositories.machines.recover(metadata, spec: spec, from: old, on: node.id)
        }
    }

    private func recoverVolume(_ data: NodeInventory.Quarantined, _ metadata: Metadata<Volume>, isItself: Bool)
        async throws
    {
        let (source, library) = (data.entry.path, inventory.volumes)
        for user in try await inventory.quarantined([.vm])
        where user.entry.suffix.isEmpty
            && user.note.mounts.contains(where: { $0.volumeID?.description == data.entry.id })
        {
            if data.entry.suffix.isEmpty, let id = MachineID(user.entry.id) { try await requireUnused(by: id) }
        }
        let file = try await node.pool.run {
            try FileFacts(source).kind == .file ? source : try listFiles(in: source).first.map { "\(source)/\($0)" }
        }
        guard let file else { throw CoveyError(.conflict, "\(source) is empty", remedy: "purge it") }
        let entry = parentFolder(source)
        let isInTrash = fileExists("\(entry)/\(TrashEntry.recordName)")
        let intent = RecoveryIntent(kind: .volume, id: metadata.id.retyped(), source: isInTrash ? entry : source)
        try await committing(intent, data.note) {
            try await library.install(file, as: metadata.id)
            let stored = try await library.volume(metadata.id)
            var status = VolumeStatus(node: node.id)
            status.becomeReady(stored)
            if isItself, let former = data.note.status { status.inheritProtection(of: former) }
            let spec = VolumeSpec(size: stored.size, format: data.note.format ?? .ext4)
            try node.faults.reach("recover.placed")
            try await repositories.inventories.add(Volume(metadata: metadata, spec: spec, status: status))
        }
    }

    private func recoverSnapshot(_ note: DataNote, _ metadata: Metadata<Snapshot>) async throws {
        guard var snapshot = note.snapshot else { throw Self.undescribed(.snapshot) }
        if let other = try await ifFound({ try await repositories.snapshots.get(metadata.id) }) {
            throw CoveyError(
                .conflict, "it is a copy of snapshot \(other.metadata.name), which exists", remedy: "purge it")
        }
        try Names.check(metadata.name, kind: "snapshot")
        try await requireImage(snapshot.spec.content.imageID, for: metadata.tenant) {
            let others: [Snapshot] = try await repositories.snapshots.list(Tenant(metadata.tenant)).items
            try Self.requireFree(metadata, .snapshot, among: others.map(\.metadata))
        }
        snapshot.metadata = metadata
        snapshot.status.node = node.id
        snapshot.spec.deleting = false
        snapshot.spec.removal = nil
        _ = try await repositories.snapshots.add(snapshot)
    }

    /// It keeps its id, which the disks over it name.
    private func recoverImage(_ note: DataNote, _ metadata: Metadata<Image>) async throws {
        let stored = try await inventory.images.image(metadata.id)
        var spec =
            note.image?.spec ?? ImageSpec(source: .upload(name: metadata.name, token: "", choices: ImageChoices()))
        spec.tagOf = nil
        var status = ImageStatus(state: .ready, node: node.id)
        (status.digest, status.size, status.allocated) = (stored.digest, stored.size, stored.allocated)
        (status.configuration, status.origin) = (
            note.image?.status.configuration ?? stored.configuration, stored.origin
        )
        try await repositories.inventories.add(Image(metadata: metadata, spec: spec, status: status))
    }

    private func recoverKernel(_ note: DataNote, _ metadata: Metadata<Kernel>) async throws {
        let stored = try await inventory.kernels.kernel(metadata.id)
        var status = KernelStatus(state: .ready, node: node.id)
        (status.release, status.digest, status.payload) = (stored.release, stored.digest, stored.payload)
        (status.modules, status.drivers, status.boots) = (stored.modules, stored.drivers, stored.boots)
        status.allocated = stored.allocated
        let spec = note.kernel?.spec ?? KernelSpec(source: "\(UploadSpool.prefix):\(stored.release)", isDefault: false)
        try await repositories.inventories.add(Kernel(metadata: metadata, spec: spec, status: status))
    }

    /// A removed image whose files have stayed for the trash returns untagged, since its name may be another's now.
    ///
    /// - Parameter check: Refuses a restore that would fail after the image has returned.
    private func requireImage(_ id: ImageID?, for tenant: String, after check: () async throws -> Void) async throws {
        guard let id, try await ifFound({ try await repositories.images.get(id) }) == nil else { return }
        guard try await !inventory.state().retained.contains("\(id)"), try await inventory.imagesOfTrash().contains(id),
            try await inventory.images.imagePaths()[id] != nil
        else {
            throw CoveyError(
                .conflict, "the image below its disk has no record",
                remedy: "recover that first: covey trash restore image:\(id)")
        }
        try await check()
        let note = try await node.pool.run { node.notes.read(.image, "\(id)") }
        let name = ImageName.untagged("\(id)")
        try await recoverImage(
            note, Metadata(id: id, name: name, tenant: tenant, labels: [:], createdAt: node.clock.now()))
    }

    private static func requireFree<Subject>(
        _ metadata: Metadata<Subject>, _ kind: DataKind, among others: [Metadata<Subject>]
    ) throws(CoveyError) {
        let name: String = metadata.name
        try Names.check(name, kind: kind.rawValue)
        guard others.contains(where: { $0.name == name }) else { return }
        throw CoveyError(
            .conflict, "\(kind.rawValue) \(name) already exists", resource: ResourceReference(kind.rawValue, name))
    }

    private func requireUnused(by id: MachineID) async throws {
        let vmm = try await supervisor.processes().first { $0.name.hasPrefix("vm-\(id)-") && $0.end == nil }
        guard let vmm else { return }
        throw CoveyError(
            .conflict, "a VMM is still using it",
            remedy: "shut its guest down, or kill it: covey doctor --leaks --purge process:\(vmm.name)")
    }

    private static func undescribed(_ kind: DataKind) -> CoveyError {
        CoveyError(
            .unsupported, "this node has no description of the \(kind.rawValue) that the data belonged to",
            remedy: "copy its files by hand; covey trash ls -o json shows where they are")
    }
}

extension DataNote {
    /// Only under its own name does it return to its stack, which would otherwise prune it or count it twice.
    fileprivate func restoredLabels(_ kind: DataKind, isItself: Bool) -> [String: String] {
        let all = labels ?? [:]
        switch kind {
        case .volume: return isItself ? all : all.withoutOwners.filter { $0.key != Volume.anonymousLabel }
        case .vm, .replica:
            // Compose would take it for its container, and start it without its volumes.
            let kept = all.withoutOwners
            let isMember = isItself && all[ReplicatedService.label] == nil
            return all.filter { kept[$0.key] != nil || isMember && $0.key == Metadata<VirtualMachine>.stackLabel }
        case .snapshot:
            // Each of these would have it deleted again.
            return all.filter {
                ![SnapshotSchedule.label, Snapshot.replicaLabel, Snapshot.ownerLabel].contains($0.key)
            }
        case .image, .kernel: return [:]
        }
    }
}
