internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging

/// The immutable layers below a node's root disks, which forks and snapshots share.
final class DiskLayers: Sendable {
    /// Each layer, volume and interface takes one of the descriptors that the guard can pass to a VMM.
    private static let maximumDescriptors = 28
    /// Bounds the pause and the disk space that a snapshot spends on copying an overlay.
    private static let largestCopy = ByteCount.mebibytes(32)

    /// Nil if this node's root disks cannot have layers.
    let disks: (any LayeringDiskStore)?
    private let node: NodeContext
    private let store: any MachineDiskStore
    private let images: any ImageLibrary
    private let chainLock = Turns<Int>()
    private let mergeLock = Turns<Int>()

    init(_ node: NodeContext, disks: any MachineDiskStore, images: any ImageLibrary) {
        self.node = node
        self.disks = disks as? any LayeringDiskStore
        store = disks
        self.images = images
    }

    /// Runs `body` while nothing else changes which layers the disks use.
    func withChainsLocked<T: Sendable>(_ body: () async throws -> T) async throws -> T {
        try await chainLock.run(0, body)
    }

    /// Turns a VM's disk into a layer below itself and the disk at `path`, or else copies it. Idempotent within one run.
    func freeze(_ machine: VirtualMachine, for template: TemplateID, sharingWith path: String) async throws {
        guard let base = machine.spec.imageID, let disks else { return }
        let image = try await images.image(base)
        let disk = node.layout.disk(machine.metadata.id)
        guard try await disks.canLayer(at: disk, for: machine.status.driver ?? .qemu) else {
            return try await disks.share(disk, with: path, over: image)
        }
        let layer = node.layout.layer(template, run: machine.status.runGeneration)
        try await withChainsLocked {
            if try await !disks.layers(at: disk).contains(layer) {
                _ = try await disks.putLayer(at: disk, as: layer, over: image)
            }
            try await disks.share(disk, with: path, over: image)
        }
    }

    /// Whether a running VM's own writes are few enough for ``branch(_:for:)``, and all in its overlay.
    func canBranch(_ machine: VirtualMachine) async throws -> Bool {
        let disk = node.layout.disk(machine.metadata.id)
        guard let disks, let size = try await disks.overlaySize(at: disk), size <= Self.largestCopy else {
            return false
        }
        return try await disks.layers(at: disk).allSatisfy { isImmutable($0, under: machine) }
    }

    /// After an interrupted or failed fork, the current run still writes to the layer that was created for it.
    func isImmutable(_ layer: String, under machine: VirtualMachine) -> Bool {
        let generation = machine.status.runGeneration
        // Each VM counts its own runs, so the origin's layer may have the same number.
        let origin = machine.status.beganWith.map { node.layout.layer($0, run: generation) }
        return layer == origin || !layer.hasSuffix("-\(generation)")
    }

    /// Gives a snapshot the disk of a paused VM, which keeps its overlay. A repeat copies the overlay again.
    func branch(_ machine: VirtualMachine, for template: TemplateID) async throws {
        guard let base = machine.spec.imageID, let disks else { return }
        let (image, layout) = (try await images.image(base), node.layout)
        try await withChainsLocked {
            try await disks.branch(
                layout.disk(machine.metadata.id), to: layout.snapshotDisk(template),
                as: layout.layer(template, run: machine.status.runGeneration), over: image)
        }
    }

    /// Checks the files of a snapshot's disk. Errors: ``ErrorCode/corrupt``.
    func verify(_ snapshot: TemplateID, over image: StoredImage) async throws {
        try await disks?.verify(at: node.layout.snapshotDisk(snapshot), over: image)
    }

    /// Creates a VM's disk from that of a snapshot or template.
    func share(_ template: TemplateID, with id: MachineID, over image: StoredImage) async throws {
        let layout = node.layout
        let isSnapshot = try await store.capacity(at: layout.snapshotDisk(template), over: image) != nil
        let source = isSnapshot ? layout.snapshotDisk(template) : layout.templateDisk(template)
        try await share(source, with: layout.disk(id), over: image)
    }

    /// Creates a disk on the layers of another, or as a copy, which other VMs need not wait for.
    func share(_ source: String, with path: String, over image: StoredImage) async throws {
        guard let disks else { return }
        if try await disks.layers(at: source).isEmpty { return try await disks.share(source, with: path, over: image) }
        try await withChainsLocked { try await disks.share(source, with: path, over: image) }
    }

    /// Rebases a VM's disk onto merged layers. Returns the number of its layers.
    func shorten(_ id: MachineID) async throws -> (before: Int, after: Int) {
        guard let disks else { return (0, 0) }
        let path = node.layout.disk(id)
        return try await withChainsLocked { () async throws -> (before: Int, after: Int) in
            let before = try await disks.layers(at: path).count
            let after = before == 0 ? 0 : try await disks.shortenLayers(at: path)
            return (before, after)
        }
    }

    /// Merges a VM's layers from `newest` down. A node runs one merge at a time.
    func merge(_ id: MachineID, from newest: String) async throws {
        guard let disks else { return }
        try await mergeLock.run(0) { try await disks.mergeLayers(at: node.layout.disk(id), from: newest) }
    }

    /// Errors: ``ErrorCode/exhausted`` if a VMM could not open one more layer.
    func checkDepth(_ machine: VirtualMachine, _ writer: MachineWriter) async throws {
        guard let depth = try await disks?.depth(at: node.layout.disk(machine.metadata.id)),
            depth + machine.spec.networks.count + machine.spec.volumes.count >= Self.maximumDescriptors
        else { return }
        // This starts a merge, even if the daemon that started the VM did not count layers.
        try await writer.updateStatus { $0.diskLayers = depth }
        let name = machine.metadata.name
        throw CoveyError(
            .exhausted, "the disk of vm \(name) has reached the limit of \(depth) layers from forks and snapshots",
            remedy: "layers are merged when there is free disk space: try again later, or stop the VM and create an "
                + "image from its disk: covey image promote \(name) NAME",
            resource: ResourceReference("vm", name))
    }

    /// Removes the layers that no disk uses; none if any disk cannot be read.
    func collect() async throws {
        guard let disks else { return }
        let layout = node.layout
        try await withChainsLocked {
            let present = try await node.pool.run { try listStems(layout.layers) }
            guard !present.isEmpty else { return }
            let (machines, templates, snapshots) = try await node.pool.run {
                (try listFolder(layout.machines), try listStems(layout.templates), try listStems(layout.snapshots))
            }
            // Quarantined directories keep their layers too.
            var paths = machines.filter { MachineID(String($0.prefix { $0 != "." })) != nil }
                .map { "\(layout.machines)/\($0)/root" }
            paths += templates.compactMap { TemplateID($0) }.map(layout.templateDisk)
            paths += snapshots.compactMap { TemplateID($0) }.map(layout.snapshotDisk)
            var used: Set<String> = []
            do {
                for path in paths { used.formUnion(try await disks.referencedLayers(at: path, in: layout.layers)) }
                // Last, since a disk is in the trash before it leaves its place.
                for path in try await node.pool.run({ [node] in try node.gate.trash.paths() }).compactMap(
                    TrashEntry.disk)
                {
                    used.formUnion(try await disks.referencedLayers(at: path, in: layout.layers))
                }
            } catch let error where !(error is CancellationError) {
                return node.logger.error("cannot collect unused disk layers", metadata: ["error": "\(error)"])
            }
            for name in present.sorted() where !used.contains(name) {
                try await node.gate.discard(.layer("\(layout.layers)/\(name)"), because: .unused)
            }
        }
    }
}

/// The names in a directory, without their extensions. Blocks.
func listStems(_ directory: String) throws -> Set<String> {
    Set(try listFolder(directory).map { String($0.prefix { $0 != "." }) })
}
