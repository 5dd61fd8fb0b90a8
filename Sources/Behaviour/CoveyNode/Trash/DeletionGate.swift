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
        case requested = "a user has deleted it"
        case temporary = "it was temporary"
        case incomplete = "it was never complete"
        case unused = "nothing reads from it"
        case installed = "its data is in its place"
        case evicted = "its time in the trash is over"
        case expired = "its time to live or its retention ended"
        case replaced = "it was replaced, or its service was scaled down"
        case restoredOver = "a backup was restored in its place"
        case moved = "it moved to another node"
        case obsoleteReplica = "a replica that nothing needs"

        /// Whether Covey has concluded that the data is no longer wanted.
        var leavesTrash: Bool {
            switch self {
            case .expired, .replaced, .restoredOver, .moved, .obsoleteReplica: true
            case .requested, .temporary, .incomplete, .unused, .installed, .evicted: false
            }
        }
    }

    /// Shows that a call comes from the gate.
    struct Pass: Sendable { fileprivate init() {} }

    let trash: Trash
    private let removers: Removers
    private let layout: NodeLayout
    private let pool: BlockingPool
    private let logger: Logger

    init(_ host: MachineHost, notes: DataNotes) {
        trash = Trash(host, notes: notes)
        removers = host.removers
        layout = host.layout
        pool = host.pool
        logger = host.logger
    }

    /// Removes something; idempotent. Layers that it leaves unused stay until ``DiskLayers/collect()``.
    func discard(_ item: Item, because reason: Reason) async throws {
        if reason.leavesTrash { try await pool.run { try keep(item, because: reason) } }
        logger.debug("removing data", metadata: ["item": "\(item.name)", "reason": "\(reason.rawValue)"])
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
        case .directory(let path): try await pool.run { try removeTree(path) }
        }
    }

    /// Blocks.
    private func keep(_ item: Item, because reason: Reason) throws {
        switch item {
        case .machine(let id, let machine): try trash.addRootDisk(of: id, machine, because: reason.rawValue)
        case .volume(let id, let machine): try trash.add(volume: id, of: machine, because: reason.rawValue)
        case .snapshot(let id): try trash.add(snapshot: id, because: reason.rawValue)
        case .copy(let copy, let note): try trash.add(copy, note, because: reason.rawValue)
        // They are working files, or can be had again from the resource's owner.
        case .disk, .layer, .image, .kernel, .images, .kernels, .directory: break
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
