internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// Backs up a VM of this node, and applies its retention count.
struct BackupWriter: Sendable {
    /// A backup that is complete in its store, and its VM at that instant.
    struct Written: Sendable {
        var backup: Backup
        var machine: VirtualMachine
        var location: BackupLocation
    }

    private let services: NodeServices
    private let host: MachineHost
    private let node: NodeContext
    private let copies: DiskCopies
    private var repositories: Repositories { host.repositories }

    init(_ services: NodeServices) {
        self.services = services
        host = services.host
        node = services.node
        copies = services.diskCopies
    }

    /// Errors: ``MachineRebound`` if the VM has moved before its disks were copied.
    func write(
        _ id: BackupID, _ request: BackupRequest, in tenant: Tenant,
        progress: @escaping @Sendable (OperationStage) -> Void
    ) async throws -> Written {
        let access = try await access(to: request.store, in: tenant)
        let report = { @Sendable (stage: String, done: Int64, total: Int64) in
            progress(OperationStage(name: stage, state: .running, done: done, total: total, unit: "bytes"))
        }
        let machine: VirtualMachine = try await services.machines.writer(request.machine).load()
        let scope: BackupScope = BackupScope(
            request.scope, schedule: machine.spec.backups, isScheduled: request.scheduled)
        let location: BackupLocation = access.store.spec.location
        return try await DirectoryCopies.with(of: [machine], scope, for: location, services) { directories in
            let early: EarlyUpload? = try await beginUpload(of: machine, as: id, to: access)
            func store(_ disks: CopiedDisks) async throws -> Written {
                try node.faults.reach("backup.copied")
                progress(OperationStage(name: "copy", state: .done))
                let backup: Backup = try await upload(
                    disks, directories.result(for: disks.machine), as: id, scheduled: request.scheduled, to: access,
                    after: early
                ) { report("upload", $0, $1) }
                return Written(backup: backup, machine: disks.machine, location: location)
            }
            var written: Written?
            do {
                if directories.needsPause {
                    try await GroupCopy(
                        copies: copies, machines: [request.machine], volumes: [], meet: { _ in },
                        whilePaused: directories.fix
                    ).withCopies { group in
                        for disks in group.machines { written = try await store(disks) }
                    }
                } else {
                    written = try await copies.withCopies(
                        of: request.machine, .all, progress: { report("copy", $0, $1) }, store)
                }
            } catch {
                await early?.end()
                throw error
            }
            guard let written else { throw CoveyError(.internalError, "the VM's disks were not copied") }
            return written
        }
    }

    /// Nil for a VM that the copy would wait for, with the store's lock. Also while a node of an earlier release would
    /// list the backup as it was begun.
    private func beginUpload(of machine: VirtualMachine, as id: BackupID, to access: BackupAccess) async throws
        -> EarlyUpload?
    {
        let phase: MachinePhase = machine.status.phase
        guard machine.hasOwnDisk, phase == .running || phase.holdsNothing,
            try await repositories.nodes.allHave(.completeBackups), let kernelID = machine.spec.kernelID,
            let kernel = try await ifFound({ try await host.kernels.kernel(kernelID) })
        else { return nil }
        let head: BackupArchive = try await node.pool.run {
            try BackupArchive([(BackupArchive.kernel, kernel.elf), (BackupArchive.modules, kernel.tools)])
        }
        var backup: Backup = Backup(
            id: id, store: access.store.metadata.name, vm: machine.metadata.name, vmID: machine.metadata.id,
            tenant: machine.metadata.tenant, takenAt: node.clock.now(), size: head.size, scheduled: false)
        backup.join(seriesOf: machine, in: access.store.metadata.id)
        return EarlyUpload(backup, head: head, of: kernelID, to: access, engine: try host.backupEngine())
    }

    /// Stores a VM's copied disks, and then its manifest.
    @discardableResult
    func upload(
        _ disks: CopiedDisks, _ directories: CopiedDirectories, as id: BackupID, scheduled: Bool = false,
        stack: StackBackupPart? = nil,
        to access: BackupAccess, after early: EarlyUpload? = nil, progress: @escaping DiskCopies.Progress = { _, _ in }
    ) async throws -> Backup {
        let engine = try host.backupEngine()
        let (manifest, head, archive) = try await describe(disks, directories)
        let metadata = disks.machine.metadata
        let size: ByteCount = ByteCount(head.size.bytes + archive.size.bytes)
        var backup = Backup(
            id: id, store: access.store.metadata.name, vm: metadata.name, vmID: metadata.id, tenant: metadata.tenant,
            takenAt: disks.takenAt, size: size, scheduled: scheduled)
        backup.join(seriesOf: disks.machine, in: access.store.metadata.id)
        backup.stack = stack
        let written: [BackupItem] = disks.machine.spec.writableVolumes.compactMap { mount in
            mount.volumeID.map { BackupItem(.volume, mount.volume, id: "\($0)") }
        }
        backup.holds = written + directories.copies.map { BackupItem(.directory, $0.directory.path, id: "\(node.id)") }
        backup.lacks = directories.lacks
        let rest: PipeTransfer = { [sent = head.size.bytes] pipe in
            try archive.write(to: pipe) { progress(sent + $0, size.bytes) }
        }
        if let early, early.kernel == disks.machine.spec.kernelID {
            try await early.finish(with: rest)
        } else {
            await early?.end()
            try await engine.write(backup, to: access) { pipe in
                try head.writeFiles(to: pipe) { progress($0, size.bytes) }
                try rest(pipe)
            }
        }
        // The members of a stack may share the copy of a volume.
        async let freed: Void = free(stack == nil ? Array(disks.volumes.values) : [])
        try await engine.write(backup, to: access, manifest: manifest)
        await freed
        return backup
    }

    /// Empties copies, which takes about as long as a manifest does. Their removal follows in any case.
    private func free(_ copies: [String]) async {
        guard !copies.isEmpty else { return }
        _ = try? await node.pool.run { @Sendable () throws in
            for path in copies { try openFile(path, [.writeOnly, .truncate, .noFollow]).close() }
        }
    }

    /// Stores files that belong to no VM as a part of a stack's backup.
    func upload(
        _ files: [(name: String, path: String)], as id: BackupID, of stack: StackBackupPart, takenAt: Timestamp,
        to access: BackupAccess
    ) async throws {
        let archive = try await node.pool.run { try BackupArchive(files) }
        let backup = Backup(
            id: id, stack.with(.data), store: access.store.metadata.name, tenant: access.store.metadata.tenant,
            takenAt: takenAt, size: archive.size)
        try await host.backupEngine().write(backup, to: access) { try archive.write(to: $0) { _ in } }
    }

    /// Deletes the scheduled backups of the VM and its predecessors beyond its retention count, and what its
    /// interrupted backups have left.
    func expire(after newest: Backup) async throws {
        let engine = try host.backupEngine()
        let access = try await access(to: newest.store, in: Tenant(newest.tenant))
        let stored = try await engine.list(access).backups.filter { $0.backup.stack == nil }
        let complete = stored.filter(\.isComplete).map(\.backup)
        var predecessors: Set<MachineID> = []
        // One that still exists has its own count, and a root disk that no other backup has.
        for id in newest.predecessors(among: complete)
        where try await ifFound({ try await repositories.machines.get(id) }) == nil {
            predecessors.insert(id)
        }
        // Read last, since the user may have raised the count meanwhile.
        let schedule = try await ifFound { try await repositories.machines.get(newest.vmID) }?.spec.backups
        let applies = newest.scheduled && schedule?.store == newest.store
        let series: [Backup] = newest.series(among: complete, predecessors: predecessors)
        let expired: [BackupID] = applies ? schedule?.retention.expired(in: series, after: newest) ?? [] : []
        var garbage = stored.filter { expired.contains($0.backup.id) }
        for partial in stored
        where !partial.isComplete && (partial.backup.vmID == newest.vmID || predecessors.contains(partial.backup.vmID))
        {
            // The node that the VM has left may be about to write its manifest.
            let operation = try await repositories.operations.latest(.backUpMachine, target: "\(partial.backup.id)")
            if operation?.status.state == .failed || operation?.status.state == .cancelled { garbage.append(partial) }
        }
        try await engine.remove(garbage, from: access)
    }

    /// A store's complete backups; nil if some cannot be read.
    func list(_ store: String, in tenant: Tenant) async throws -> [Backup]? {
        let listing = try await host.backupEngine().list(try await access(to: store, in: tenant))
        return listing.gap == nil ? listing.backups.filter(\.isComplete).map(\.backup) : nil
    }

    func access(to store: String, in tenant: Tenant) async throws -> BackupAccess {
        try await repositories.backupStores.access(to: repositories.backupStores.single(store, in: tenant))
    }

    /// Returns the manifest, the beginning of the archive with the kernel, and the rest of that.
    private func describe(_ disks: CopiedDisks, _ directories: CopiedDirectories) async throws -> (
        BackupManifest, BackupArchive, BackupArchive
    ) {
        let spec = disks.machine.spec
        guard let root = disks.root, let imageID = spec.imageID, let kernelID = spec.kernelID else {
            throw CoveyError(.internalError, "the VM has no root disk, image or kernel")
        }
        let image = try await repositories.images.get(imageID)
        let kernel = try await host.kernels.kernel(kernelID)
        var files = [(name: BackupArchive.root, path: root)]
        var volumes: [BackupVolume] = []
        for mount in spec.declaredVolumes {
            guard let id = mount.volumeID, let path = disks.volumes[id] else { continue }
            let volume = try await repositories.volumes.get(id)
            files.append((BackupArchive.volume(volumes.count), path))
            volumes.append(
                BackupVolume(
                    name: volume.metadata.name, labels: volume.metadata.labels, size: try await size(of: path),
                    format: volume.spec.format, path: mount.path, readOnly: mount.readOnly))
        }
        var networks: [Network] = []
        for id in spec.networks.compactMap(\.networkID) { networks.append(try await repositories.networks.get(id)) }
        var contents = BackupContents(
            image: spec.image, kernel: kernel.release, rootDisk: try await size(of: root), volumes: volumes)
        contents.directories = directories.copies.map(\.directory)
        var manifest = BackupManifest(
            contents: contents, architecture: image.spec.architecture, machine: disks.machine,
            configuration: image.status.configuration, kernelDigest: kernel.digest, networks: networks)
        manifest.scope = directories.scope
        return try await node.pool.run { [files, manifest] in
            (
                manifest,
                try BackupArchive([(BackupArchive.kernel, kernel.elf), (BackupArchive.modules, kernel.tools)]),
                try BackupArchive(files, directories: directories.copies)
            )
        }
    }

    private func size(of path: String) async throws -> ByteCount {
        ByteCount(try await node.pool.run { try FileFacts(path).size })
    }
}
