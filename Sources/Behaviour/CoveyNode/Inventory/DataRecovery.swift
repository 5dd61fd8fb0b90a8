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

    private var node: NodeContext { inventory.node }
    private var repositories: Repositories { inventory.repositories }

    /// Nil keeps the name or the tenant that the data had.
    func recover(_ data: NodeInventory.Quarantined, as name: String?, in tenant: Tenant?) async throws
        -> ResourceReference
    {
        let (entry, note) = (data.entry, data.note)
        guard let name = name ?? note.name, let id = MachineID(entry.id) else {
            throw CoveyError(.invalid, "the name of this \(entry.kind.rawValue) is not known", remedy: "add --as NAME")
        }
        let tenant = try tenant ?? note.tenant.map { try Tenant($0) } ?? .standard
        func metadata<Subject>(_ id: Identifier<Subject>) -> Metadata<Subject> {
            Metadata(id: id, name: name, tenant: "\(tenant)", createdAt: node.clock.now())
        }
        do {
            switch entry.kind {
            case .vm, .replica: try await recoverMachine(data, id, as: name, in: tenant)
            case .volume: try await recoverVolume(data, metadata(repositories.inventories.nextID(Volume.self)))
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
        _ data: NodeInventory.Quarantined, _ old: MachineID, as name: String, in tenant: Tenant
    ) async throws {
        let source = data.entry.path
        guard var spec = data.note.machine else { throw Self.undescribed(data.entry.kind) }
        guard try await node.pool.run({ try listFolder(source).contains { $0.hasPrefix("root") } }) else {
            throw CoveyError(.conflict, "\(source) has no root disk", remedy: "purge it")
        }
        if data.entry.suffix.isEmpty { try await requireUnused(by: old) }
        try await requireImage(spec.imageID)
        (spec.source, spec.volumes, spec.placement, spec.startAtBoot) = (nil, [], nil, false)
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
        try await disks.release(at: "\(source)/root")
        let id = try await repositories.machines.create(
            tenant, name: name, spec: spec, node: node.id,
            requestID: "\(repositories.inventories.nextID(Operation.self))"
        ).machine.metadata.id
        let target = node.layout.folder(id)
        // A daemon that dies here leaves a VM that has never run, and the data in quarantine.
        try await node.leases.withRoot(of: id, named: name, for: .recovery) {
            try await layers.withChainsLocked {
                try await node.pool.run {
                    for name in ["handle.json", "run.json", "copy-guest.json", "suspended", "outgoing", "move", "task"]
                    {
                        try removeTree("\(source)/\(name)")
                    }
                    try check("rename", target) { rename(source, target) }
                    try removeFile("\(target)/\(TrashEntry.recordName)")
                    try syncFolder(parentFolder(target))
                }
            }
            try await repositories.machines.writer(for: id, on: node.id).updateStatus { $0.copiedFrom = old }
        }
    }

    private func recoverVolume(_ data: NodeInventory.Quarantined, _ metadata: Metadata<Volume>) async throws {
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
        try await library.install(file, as: metadata.id)
        let stored = try await library.volume(metadata.id)
        var status = VolumeStatus(state: .ready, node: node.id)
        (status.size, status.allocated) = (stored.size, stored.allocated)
        let spec = VolumeSpec(size: stored.size, format: data.note.format ?? .ext4)
        do { try await repositories.inventories.add(Volume(metadata: metadata, spec: spec, status: status)) } catch let
            error
            as CoveyError where !error.isOutage
        {
            try await node.gate.discard(.volume(metadata.id, nil), because: .incomplete)
            throw error
        }
        try await node.gate.discard(.directory(source), because: .installed)
    }

    private func recoverSnapshot(_ note: DataNote, _ metadata: Metadata<Snapshot>) async throws {
        guard var snapshot = note.snapshot else { throw Self.undescribed(.snapshot) }
        if let other = try await ifFound({ try await repositories.snapshots.get(metadata.id) }) {
            throw CoveyError(
                .conflict, "it is a copy of snapshot \(other.metadata.name), which exists", remedy: "purge it")
        }
        try Names.check(metadata.name, kind: "snapshot")
        try await requireImage(snapshot.spec.content.imageID)
        (snapshot.metadata, snapshot.status.node, snapshot.spec.deleting) = (metadata, node.id, false)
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

    private func requireImage(_ id: ImageID?) async throws {
        guard let id, try await ifFound({ try await repositories.images.get(id) }) == nil else { return }
        throw CoveyError(
            .conflict, "the image below its disk has no record",
            remedy: "recover that first: covey trash restore image:\(id)")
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
