internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Logging

/// What can remove data. Only the ``DeletionGate`` can read it: `docs/adr/0090-trash.md`.
struct Removers: Sendable {
    fileprivate let disks: any DiskRemover
    fileprivate let volumes: any VolumeRemover
    fileprivate let images: any ImageRemover
    fileprivate let kernels: any KernelRemover

    init(disks: any DiskRemover, volumes: any VolumeRemover, images: any ImageRemover, kernels: any KernelRemover) {
        self.disks = disks
        self.volumes = volumes
        self.images = images
        self.kernels = kernels
    }
}

/// Removes a node's disks, layers, images, kernels, snapshots and replicas. Nothing else does.
///
/// The data of a resource that is deleted goes through `remove`, which reads from the record whether the trash gets it.
/// ``discard(_:because:)`` is for copies, and for files that never had a record.
struct DeletionGate: Sendable {
    enum Item: Sendable {
        /// A VM's directory, with the VM if its record is at hand.
        case machine(MachineID, VirtualMachine?)
        /// A root disk by its path.
        case disk(String)
        /// A volume, with a VM that had it.
        case volume(VolumeID, VirtualMachine?)
        case snapshot(TemplateID)
        case layer(String)
        case image(ImageID)
        case kernel(KernelID)
        /// All other images, and half-made ones.
        case images(except: Set<ImageID>)
        case kernels(except: Set<KernelID>)
        /// The copy of another node's VM or volume, and what is known of that.
        case copy(StoredCopy, DataNote)
        /// Quarantined data, an entry of the trash, or half-made files.
        case directory(String)
    }

    enum Reason: String, Sendable {
        case requested = "a user has purged it"
        case temporary = "it was temporary"
        case incomplete = "it was never complete"
        case unused = "nothing reads from it"
        case installed = "its data is in its place"
        case evicted = "its time in the trash is over"
        case moved = "it moved to another node"
        case obsoleteReplica = "a replica that nothing needs"

        /// Whether Covey has concluded that another node has the data.
        var leavesTrash: Bool {
            switch self {
            case .moved, .obsoleteReplica: true
            case .requested, .temporary, .incomplete, .unused, .installed, .evicted: false
            }
        }
    }

    /// Shows that a call comes from the gate.
    struct Pass: Sendable { fileprivate init() {} }

    let trash: Trash
    let intake: TrashIntake
    private let removers: Removers
    private let layout: NodeLayout
    private let pool: BlockingPool
    private let logger: Logger

    init(_ host: MachineHost, notes: DataNotes) {
        trash = Trash(host)
        intake = TrashIntake(host, trash: trash, notes: notes)
        removers = host.removers
        layout = host.layout
        pool = host.pool
        logger = host.logger
    }

    /// Removes the root disk and the directory of a deleted VM. Returns what has become of the disk, for people.
    func remove(_ machine: VirtualMachine) async throws -> String? {
        let note = machine.leavesTrash ? try await intake.keep(machine) : nil
        try await delete(.machine(machine.metadata.id, machine))
        return note
    }

    /// The same for a volume. Errors: ``TrashRefusal``, and nothing has changed.
    func remove(_ volume: Volume) async throws -> String? {
        let reason = DeletionReason(stored: volume.spec.deletionReason)
        let isKept = volume.leavesTrash(because: reason) && volume.spec.removal?.disposal != .purge
        let note = isKept ? try await intake.keep(volume, because: reason) : nil
        try await delete(.volume(volume.metadata.id, nil))
        return note
    }

    /// The same for a snapshot.
    func remove(_ snapshot: Snapshot) async throws -> String? {
        let isKept = snapshot.leavesTrash && snapshot.spec.removal?.disposal != .purge
        let note = isKept ? try await intake.keep(snapshot) : nil
        try await delete(.snapshot(snapshot.metadata.id.template))
        return note
    }

    /// Removes an entry of the trash before its time, with an event.
    func evict(_ entry: TrashEntry, because cause: String) async throws {
        let message = "\(entry.id) has left the trash before its time, since \(cause)"
        try await intake.losses.report(
            message, entry.kind, entry.subject, entry.record?.note, at: entry.path, isUrgent: true)
        try await delete(.directory(entry.path))
    }

    /// Removes something; idempotent. Layers that it leaves unused stay until ``DiskLayers/collect()``.
    func discard(_ item: Item, because reason: Reason) async throws {
        if reason.leavesTrash { try await intake.keep(copy: item, because: reason.rawValue) }
        try await delete(item)
    }

    private func delete(_ item: Item) async throws {
        logger.debug("removing data", metadata: ["item": "\(item.name)"])
        switch item {
        case .machine(let id, _):
            try await removers.disks.remove(at: layout.disk(id))
            try await pool.run { try removeTree(layout.folder(id)) }
        case .disk(let path): try await removers.disks.remove(at: path)
        case .volume(let id, _): try await removers.volumes.remove(id)
        case .snapshot(let id):
            try await pool.run {
                try KeptMemory(folder: layout.snapshot(id)).remove()
                try removeTree(layout.snapshotVolumes(id))
            }
            try await removers.disks.remove(at: layout.snapshotDisk(id))
        case .layer(let path): try await (removers.disks as? any LayerRemover)?.dropLayer(path)
        case .image(let id): try await removers.images.remove(id)
        case .kernel(let id): try await removers.kernels.remove(id)
        case .images(let kept): _ = try await removers.images.sweep(keeping: kept)
        case .kernels(let kept): _ = try await removers.kernels.sweep(keeping: kept)
        case .copy(let copy, _): try await pool.run { try copy.remove(Pass()) }
        case .directory(let path):
            try await pool.run { try removeTree(path) }
            trash.changes.continuation.yield()
        }
    }
}

extension DeletionGate.Item {
    /// For the log, which must not get a VM's environment.
    fileprivate var name: String {
        switch self {
        case .machine(let id, _): "vm \(id)"
        case .volume(let id, _): "volume \(id)"
        case .snapshot(let id): "snapshot \(id)"
        case .image(let id): "image \(id)"
        case .kernel(let id): "kernel \(id)"
        case .images: "images without a record"
        case .kernels: "kernels without a record"
        case .disk(let path), .layer(let path), .directory(let path): path
        case .copy(let copy, _): copy.path
        }
    }
}
