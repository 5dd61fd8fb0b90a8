internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM

/// Copies disks that no VMM writes to, and keeps writers away meanwhile.
struct IdleDisks: Sendable {
    let node: NodeContext
    let machines: NodeMachines
    let records: Volumes
    let disks: any MachineDiskStore
    let images: any ImageLibrary
    let volumes: any VolumeLibrary

    /// Copies the disks of a VM without a run. Nil while something else uses them.
    func copy(
        _ id: MachineID, _ selection: DiskSelection, to directory: String, _ progress: @escaping DiskCopies.Progress
    ) async throws -> CopiedDisks? {
        guard let lease = try? node.leases.acquire([.root(id)], for: .idleCopy) else { return nil }
        defer { lease.release() }
        let machine = try await machines.writer(id).load()
        guard machine.status.phase.holdsNothing, machine.hasOwnDisk, machine.allows(.idleCopy) else { return nil }
        let copies = CopiedDisks(of: machine, selection, in: directory, at: node.clock.now())
        try await requireRoom(for: copies, in: directory)
        guard try await copy(copies.volumes, heldBack: id, progress: progress) else { return nil }
        if let path = copies.root { try await flatten(node.layout.disk(id), of: machine, to: path) }
        // A deletion that began meanwhile may have taken files away.
        try await machines.get(id).checkBackup()
        return copies
    }

    /// Copies volumes to their paths. Returns false while `covey cp` has one. Errors: ``ErrorCode/conflict`` if a VM does.
    ///
    /// - Parameter heldBack: A VM whose start waits for a lease, and so writes nothing whatever its phase.
    func copy(_ paths: [VolumeID: String], heldBack: MachineID? = nil, progress: @escaping DiskCopies.Progress)
        async throws -> Bool
    {
        guard let lease = try? node.leases.acquire(paths.keys.map { .volume($0) }, for: .idleCopy) else { return false }
        defer { lease.release() }
        var sources: [(source: StoredVolume, target: String)] = []
        for (id, path) in paths {
            try await checkUnwritten(id, except: heldBack)
            sources.append((try await volumes.volume(id), path))
        }
        let total = sources.reduce(0) { $0 + $1.source.size.bytes }
        var done: Int64 = 0
        for (source, target) in sources {
            try await SparseFile.copy(source.path, to: target, size: source.size.bytes, on: node.pool) { [done] in
                progress(done + $0, total)
            }
            done += source.size.bytes
        }
        return true
    }

    /// Errors: ``ErrorCode/exhausted`` if the copies would leave running VMs too little; ``ErrorCode/conflict``.
    func requireRoom(for copies: CopiedDisks, in directory: String) async throws {
        var files: [String] = []
        for id in copies.volumes.keys {
            let volume = try await records.get(id)
            guard volume.status.node ?? node.id == node.id else {
                throw CoveyError(
                    .conflict,
                    "volume \(volume.metadata.name) is on another node than vm \(copies.machine.metadata.name)",
                    resource: ResourceReference("volume", volume.metadata.name))
            }
            files.append(try await volumes.volume(id).path)
        }
        if copies.root != nil { files.append(try await image(of: copies.machine).path) }
        try await node.pool.run { [files, own = node.layout.folder(copies.machine.metadata.id)] in
            let names = copies.root == nil || !fileExists(own) ? [] : try listFolder(own)
            let all = files + names.filter { $0.hasPrefix("root") }.map { "\(own)/\($0)" }
            try CoveySystem.requireRoom(forCopyOf: all, in: directory, "copying the disks of a VM")
        }
    }

    private func checkUnwritten(_ id: VolumeID, except machine: MachineID?) async throws {
        let volume = try await records.get(id)
        for user in volume.spec.attachments where !user.readOnly && user.machine != machine {
            guard let status = try await ifFound({ try await machines.get(user.machine).status }),
                !status.phase.holdsNothing, status.mayUse(id)
            else { continue }
            throw CoveyError(
                .conflict, "vm \(user.name) is using volume \(volume.metadata.name)",
                remedy: "back up that VM, or try again when it has stopped",
                resource: ResourceReference("volume", volume.metadata.name))
        }
    }

    /// Writes a VM's root disk, or a copy of it, as a raw file.
    func flatten(_ path: String, of machine: VirtualMachine, to target: String) async throws {
        let image = try await image(of: machine)
        try await disks.checkNotLost(of: machine, at: path, over: image)
        let disk = try await disks.create(at: path, over: image, size: nil)
        try await UndoList.undoingOnFailure { undo in
            undo.add { try await disks.release(at: path) }
            try await images.flatten(disk, over: image, to: target, vm: machine.metadata.name)
        }
        try await disks.release(at: path)
    }

    func image(of machine: VirtualMachine) async throws -> StoredImage {
        guard let id = machine.spec.imageID else { throw CoveyError(.internalError, "the VM has no image id") }
        return try await images.image(id)
    }
}
