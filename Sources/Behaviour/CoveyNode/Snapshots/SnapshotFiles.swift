internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// The files of a node's snapshots: a disk on immutable layers, copies of volumes and, if the VM was running, its memory.
final class SnapshotFiles: Sendable {
    private let node: NodeContext
    private let records: Snapshots
    private let layers: DiskLayers
    let memories: SharedMemories
    let volumes: SnapshotVolumes
    /// Snapshots that are being imported.
    let imports = Turns<SnapshotID>()

    init(
        _ node: NodeContext, records: Snapshots, layers: DiskLayers,
        memories: SharedMemories, volumes: SnapshotVolumes
    ) {
        self.node = node
        self.records = records
        self.layers = layers
        self.memories = memories
        self.volumes = volumes
    }

    func directory(_ template: TemplateID) -> KeptMemory { KeptMemory(folder: node.layout.snapshot(template)) }

    /// The snapshot with a template's id; nil if the template is a fork's.
    func snapshot(_ template: TemplateID) async throws -> Snapshot? {
        try await ifFound { try await records.get(template.snapshot) }
    }

    /// Shares a VM's disk and saved memory with a snapshot. Idempotent while the VM does not run.
    func capture(
        _ template: TemplateID, of machine: VirtualMachine, memory: KeptMemory?, at: Timestamp, keepsRun: Bool = false,
        _ writer: MachineWriter
    ) async throws {
        let (layout, target) = (node.layout, directory(template))
        try await checkQuota(template, of: machine, memory: memory, writer)
        if keepsRun {
            try await layers.branch(machine, for: template)
        } else {
            try await layers.freeze(machine, for: template, sharingWith: layout.snapshotDisk(template))
        }
        try node.faults.reach("snapshot.disk")
        let isLayered = try await layers.disks?.layers(at: layout.snapshotDisk(template)).isEmpty == false
        let (record, written) = try await node.pool.run {
            let record = try memory?.share(with: target)
            let layer = layout.layer(template, run: machine.status.runGeneration)
            let frozen = try measure(layout.layers, prefix: layer.dropFirst(layout.layers.count + 1) + ".")
            // A disk without layers has been copied.
            return (record, isLayered ? frozen : try measure(layout.snapshots, prefix: "\(template).root."))
        }
        let size = record == nil ? nil : try await node.pool.run { try target.diskSpace() }
        try node.faults.reach("snapshot.memory")
        try await writer.snapshots.updateStatus(template.snapshot) { status in
            status.state = .building
            status.takenAt = at
            status.memory = size
            status.disk = written
            status.driver = record?.driver
            status.vmmVersion = record?.vmmVersion
            status.accelerator = record?.accelerator
        }
    }

    /// Must precede the freeze, after which a repeated attempt would find nothing to charge.
    private func checkQuota(
        _ template: TemplateID, of machine: VirtualMachine, memory: KeptMemory?, _ writer: MachineWriter
    ) async throws {
        guard let allowance = try await writer.storageAllowance(of: machine.metadata.tenant),
            try await snapshot(template)?.status.state == .pending
        else { return }
        let needed = try await node.pool.run { [directory = node.layout.folder(machine.metadata.id)] in
            try measure(directory, prefix: "root").bytes + (try memory?.diskSpace().bytes ?? 0)
        }
        try allowance.check(needed, for: "the snapshot")
    }

    /// Syncs a snapshot's memory, which its VM did not wait for. Idempotent.
    /// Errors: ``ErrorCode/corrupt`` if the host has rebooted since, ``ErrorCode/deadline``.
    func sync(_ template: TemplateID, within limit: Duration) async throws {
        try await withWorkDeadline(limit, "syncing the VM's memory to disk") { [node, memory = directory(template)] in
            try await node.pool.run { try memory.secure(boot: node.bootID, $0) }
        }
        try node.faults.reach("snapshot.secured")
    }

    /// Checks that no file of a snapshot's volumes is missing or truncated, nor of its root disk if `image` is given.
    /// Errors: ``ErrorCode/corrupt``.
    func verify(_ snapshot: Snapshot, diskOver image: StoredImage? = nil) async throws {
        do {
            try await volumes.verify(snapshot)
            if let image { try await layers.verify(snapshot.metadata.id.template, over: image) }
        } catch let error as CoveyError where error.code == .corrupt {
            let name = snapshot.metadata.name
            throw CoveyError(
                .corrupt, "snapshot \(name) is damaged: \(error.message)",
                remedy: "nothing was overwritten; use another snapshot or a backup",
                resource: ResourceReference("snapshot", name))
        }
    }

    /// Removes a snapshot unless it is complete. Idempotent.
    func abandon(_ template: TemplateID) async throws {
        guard let snapshot = try await snapshot(template), snapshot.status.state.isAwaited else { return }
        try await remove(template, because: .incomplete)
    }

    /// Removes a snapshot's files and then its record, so that a failure can be retried. Idempotent.
    func remove(_ template: TemplateID, because reason: DeletionGate.Reason) async throws {
        try await removeFiles(template, because: reason)
        try await records.remove(template.snapshot)
    }

    /// The same for one that is deleted. Returns what has become of its data. Errors: ``TrashRefusal``.
    func remove(_ snapshot: Snapshot) async throws -> String? {
        let note = try await node.gate.remove(snapshot)
        try node.faults.reach("snapshot.files")
        try await layers.collect()
        try await records.remove(snapshot.metadata.id)
        return note
    }

    func removeFiles(_ template: TemplateID, because reason: DeletionGate.Reason) async throws {
        try await node.gate.discard(.snapshot(template), because: reason)
        try node.faults.reach("snapshot.files")
        try await layers.collect()
    }
}

/// The disk space of a directory's files whose names have a prefix. Blocks.
private func measure(_ directory: String, prefix: Substring) throws -> ByteCount {
    var sum: Int64 = 0
    for name in try listFolder(directory) where name.hasPrefix(prefix) {
        sum += try FileFacts("\(directory)/\(name)").allocated
    }
    return ByteCount(sum)
}
