package import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Glibc
internal import Logging

/// Exports and imports snapshots as single files.
package struct SnapshotTransfer: Sendable {
    let node: NodeContext
    let repositories: Repositories
    let images: any ImageLibrary
    let drivers: Drivers
    let layers: DiskLayers
    let templates: Templates
    let snapshots: SnapshotFiles

    /// Sends a snapshot as one file; `output` is awaited. Its disk is made one first, which takes room for what that holds.
    /// Errors: ``ErrorCode/conflict`` where it is not whole, ``ErrorCode/exhausted`` on a full disk.
    package func exportSnapshot(
        _ snapshot: Snapshot, output: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        try await withFiles(of: snapshot) { manifest, files, directory in
            try await SnapshotArchive.send(manifest, files, in: directory, node.pool, output: output)
        }
    }

    /// Gives `body` the names of a snapshot's files, with its disk flattened, and their temporary directory.
    func withFiles(
        of snapshot: Snapshot, _ body: (SnapshotManifest, [String], String) async throws -> Void
    ) async throws {
        try snapshot.checkUsable()
        // A template holds what it is made of, whoever removes the snapshot; a daemon that begins removes the template.
        let copy = TemplateID(high: .random(in: .min ... .max), low: .random(in: .min ... .max))
        try await templates.exports.run(copy) {
            do {
                let (manifest, files) = try await prepareExport(of: snapshot, as: copy)
                try node.faults.reach("export.prepared")
                try await body(manifest, files, templates.directory(copy).folder)
            } catch let fault as FaultInjected {
                throw fault
            } catch {
                await undo("an export") { try await endExport(copy) }
                throw error
            }
            await undo("an export") { try await endExport(copy) }
        }
    }

    /// Puts the files that another node of the cluster has sent in place, and leaves the record as it is. Idempotent.
    func install(_ template: TemplateID, from directory: String) async throws {
        guard let disks = layers.disks else {
            throw CoveyError(.unsupported, "this node's root disks do not support layers")
        }
        try await snapshots.removeFiles(template, because: .incomplete)
        try await snapshots.volumes.adopt(template, from: directory)
        let (kept, disk) = (snapshots.directory(template), "\(directory)/\(SnapshotArchive.disk)")
        try await node.pool.run {
            try removeFile("\(disk).link")
            try check("link", disk) { link(disk, "\(disk).link") }
            guard var run = try RunRecord.read("\(directory)/run.json") else { return }
            let staging = try kept.stage()
            for name in ["state", "tools"] {
                try check("link", name) { link("\(directory)/\(name)", "\(staging)/\(name)") }
            }
            run.template = nil
            try kept.publish(run)
        }
        try await layers.withChainsLocked {
            try await disks.adopt(
                "\(disk).link", at: node.layout.snapshotDisk(template), as: node.layout.layer(template, run: 0))
        }
    }

    /// Removes the template of an export, and the layers of a snapshot that was removed meanwhile.
    private func endExport(_ copy: TemplateID) async throws {
        try await templates.remove(copy)
        try await layers.collect()
    }

    /// Puts all files of a snapshot into the folder of a template. Returns their names.
    private func prepareExport(
        of snapshot: Snapshot, as copy: TemplateID
    ) async throws -> (SnapshotManifest, [String]) {
        let (template, machine) = (snapshot.metadata.id.template, snapshot.spec.machine.name)
        let content = snapshot.spec.content
        guard let disks = layers.disks, let imageID = content.imageID,
            let kernelID = content.kernelID
        else { throw CoveyError(.internalError, "snapshot \(snapshot.metadata.name) has no layers, image or kernel") }
        let image = try await images.image(imageID)
        let (memory, place) = (snapshots.directory(template), templates.directory(copy))
        let hasMemory = snapshot.status.memory != nil
        try await node.pool.run { () throws in
            guard hasMemory else { return try makeFolder(place.folder) }
            _ = try memory.share(with: place)
        }
        try await snapshots.volumes.link(snapshot, into: place.folder)
        try await layers.share(node.layout.snapshotDisk(template), with: node.layout.templateDisk(copy), over: image)
        let disk = try await disks.create(at: node.layout.templateDisk(copy), over: image, size: nil)
        let whole = "\(place.folder)/\(SnapshotArchive.disk)"
        try await images.flatten(disk, over: image, to: whole, vm: machine)
        let size = try await node.pool.run { try FileFacts(whole).size }
        var manifest: SnapshotManifest = SnapshotManifest(
            snapshot: snapshot, disk: ByteCount(size), image: try await repositories.images.get(imageID),
            kernel: try await repositories.kernels.get(kernelID))
        let networks: [Network] = try await repositories.networks.list(Tenant(snapshot.metadata.tenant)).items
        manifest.networkEgress = content.networks.map { $0.resolved(among: networks)?.spec.egress ?? .open }
        return (manifest, SnapshotArchive.files(hasMemory: hasMemory, volumes: snapshot.status.volumes))
    }

    /// What a snapshot's file says of it. Errors: ``ErrorCode/invalid`` for another file, ``ErrorCode/corrupt``,
    /// ``ErrorCode/unsupported`` for a newer one.
    package func snapshotManifest(of path: String) async throws -> SnapshotManifest {
        try await node.pool.run { try SnapshotArchive.manifest(of: path) }
    }

    /// Makes a snapshot of a file. The record is there first, so that a daemon that begins removes what one that died has
    /// left; whoever fails removes it at once.
    ///
    /// - Parameter snapshot: What it is to be here: ``SnapshotManifest/arrival(_:name:tenant:of:on:)`` with this node's
    ///   image, kernel and volumes.
    /// - Returns: It, and why its memory cannot be gone on with here; nil where it can, or there is none.
    /// - Throws: ``ErrorCode/conflict`` for a name that is taken, ``ErrorCode/corrupt`` for a file that is cut off or
    ///   changed, ``ErrorCode/exhausted`` on a full disk.
    package func importSnapshot(
        _ snapshot: Snapshot, from path: String
    ) async throws -> (snapshot: Snapshot, obstacle: CoveyError?) {
        let id = snapshot.metadata.id
        return try await snapshots.imports.run(id) {
            do {
                _ = try await repositories.snapshots.add(snapshot)
                try node.faults.reach("import.recorded")
                return try await fill(snapshot, from: path)
            } catch let fault as FaultInjected {
                throw fault
            } catch {
                await undo("an import") { try await snapshots.abandon(id.template) }
                throw error
            }
        }
    }

    private func fill(
        _ snapshot: Snapshot, from path: String
    ) async throws -> (snapshot: Snapshot, obstacle: CoveyError?) {
        let template = snapshot.metadata.id.template
        let kept = snapshots.directory(template)
        let hasMemory = snapshot.status.memory != nil
        guard let disks = layers.disks else {
            throw CoveyError(.unsupported, "this node's root disks do not support layers")
        }
        let (folder, written) = try await node.pool.run { cancellation in
            let folder = try kept.stage()
            try requireRoom(forCopyOf: [path], in: folder, "importing a snapshot")
            let names = SnapshotArchive.files(hasMemory: hasMemory, volumes: snapshot.status.volumes)
            try SnapshotArchive.unpack(path, names, into: folder, cancellation)
            return (folder, try FileFacts("\(folder)/\(SnapshotArchive.disk)").allocated)
        }
        try node.faults.reach("import.unpacked")
        for file in try await snapshots.volumes.adopt(template, from: folder) {
            try await node.pool.run { try removeFile(file) }
        }
        let volumes = try await snapshots.volumes.measured(snapshot.status.volumes, in: template)
        try await layers.withChainsLocked {
            try await disks.adopt(
                "\(folder)/\(SnapshotArchive.disk)", at: node.layout.snapshotDisk(template),
                as: node.layout.layer(template, run: 0))
        }
        try node.faults.reach("import.layered")
        let content = snapshot.spec.content
        let (record, excess) = try await node.pool.run {
            [settings = node.settings] cancellation -> (RunRecord?, CoveyError?) in
            guard hasMemory else {
                try kept.remove()
                return (nil, nil)
            }
            guard let run = try RunRecord.read("\(folder)/run.json") else {
                throw CoveyError(.corrupt, "the snapshot file has no run record")
            }
            let adopted = try run.adopted(content, volumes, state: try FileFacts("\(folder)/state").size)
            // Machines that begin with memory have the size that it is of, whatever they are to be.
            if let excess = settings.excess(of: adopted) ?? adopted.unpermittedDriver {
                try kept.remove()
                return (nil, excess)
            }
            try kept.publish(adopted)
            return (try kept.read(cancellation), nil)
        }
        var obstacle = excess
        if let record {
            do { try await drivers.checkRestorable(record) } catch let error as CoveyError where !error.isOutage {
                obstacle = error
            }
        }
        let memory = record == nil ? nil : try await node.pool.run { try kept.diskSpace() }
        let ready = try await repositories.snapshots.updateStatus(snapshot.metadata.id) { status in
            status.state = .ready
            status.disk = ByteCount(written)
            status.volumes = volumes
            status.memory = memory
            status.driver = record?.driver
            status.vmmVersion = record?.vmmVersion
            status.accelerator = record?.accelerator
        }
        return (ready, obstacle)
    }

    /// Takes something back, also for a caller who has left; what that leaves is removed when the daemon begins again.
    private func undo(_ what: String, _ body: @escaping @Sendable () async throws -> Void) async {
        await Task {
            do { try await body() } catch {
                node.logger.error("cleanup failed", metadata: ["what": "\(what)", "error": "\(error)"])
            }
        }.value
    }
}

extension NodeSettings {
    /// Why a machine is too large for this host; nil where it is not.
    fileprivate func excess(of run: RunRecord) -> CoveyError? {
        let spec = run.spec
        // Room is not used, and can make a VM up to twice as large as its host.
        let needed = run.room == nil ? spec.memory : max(run.ownMemory, ByteCount(spec.memory.bytes / 3))
        guard spec.cpus > cpus ?? spec.cpus || needed > memory ?? needed else { return nil }
        return CoveyError(
            .unsupported,
            "the snapshot needs \(spec.cpus) CPUs and \(needed.rounded) of memory, more than this host "
                + "has; only the disk was imported")
    }
}

extension RunRecord {
    /// The permission for a driver follows the spec, and restored memory runs on the driver that saved it.
    fileprivate var unpermittedDriver: CoveyError? {
        guard driver != .qemu, driver != spec.driver else { return nil }
        return CoveyError(
            .unsupported, "the memory is of another driver than the snapshot's VM; only the disk was imported")
    }

    /// The record of a run that somebody else vouches for, for machines that are to be `content`: it gives them nothing more.
    /// Errors: ``ErrorCode/corrupt`` where it had volumes that they have not, or a size that no machine has.
    ///
    /// - Parameters:
    ///   - copies: The snapshot's volumes, which are the only ones that it may write to.
    ///   - state: Bytes of the memory's file.
    fileprivate func adopted(_ content: MachineSpec, _ copies: [SnapshotVolume], state: Int64) throws -> RunRecord {
        let known = Set(content.volumeIDs + copies.map(\.id))
        func isKnown(_ mount: VolumeMount) -> Bool {
            if mount.readOnly { return mount.volumeID.map(content.volumeIDs.contains) == true }
            return copies.contains { $0.id == mount.volumeID && $0.path == mount.path }
        }
        let plugged = (shape?.slots ?? []).filter { !$0.isEmpty }
        guard spec.volumes.allSatisfy(isKnown), Set(volumes ?? []).isSubset(of: known),
            Set(plugged).isSubset(of: known.map(\.description))
        else {
            throw CoveyError(
                .corrupt, "the memory in the snapshot file refers to volumes that the snapshot does not have")
        }
        guard (1...1024).contains(spec.cpus), (1...(1 << 40)).contains(spec.memory.bytes),
            (0..<spec.memory.bytes).contains(room?.bytes ?? 0)
        else {
            throw CoveyError(.corrupt, "the memory in the snapshot file has an invalid CPU count or size")
        }
        // Devices take far less beside the memory. A larger file is holes, which cost whoever reads them hours.
        guard state <= spec.memory.bytes / 8 * 9 + (1 << 30) else {
            throw CoveyError(.corrupt, "the saved memory in the snapshot file is larger than the VM's memory")
        }
        var run = self
        run.template = nil
        run.spec = content
        run.spec.environment = [:]
        run.spec.cpus = spec.cpus
        run.spec.memory = spec.memory
        run.spec.networks = spec.networks
        run.spec.volumes = spec.volumes
        return run
    }
}
