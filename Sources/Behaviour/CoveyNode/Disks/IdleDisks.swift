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
        guard let (machine, lease) = try await claim(id) else { return nil }
        defer { lease.release() }
        let copies = CopiedDisks(of: machine, selection, in: directory, at: node.clock.now())
        try await requireRoom(for: copies, in: directory)
        guard try await copy(copies.volumes, heldBack: [id], progress: progress) else { return nil }
        if let path = copies.root { try await flatten(node.layout.disk(id), of: machine, to: path) }
        // A deletion that began meanwhile may have taken files away.
        try await machines.get(id).checkBackup()
        return copies
    }

    /// Leases the root disk of a VM without a run. Nil while something else uses it.
    func claim(_ id: MachineID) async throws -> (machine: VirtualMachine, lease: DiskLeases.Lease)? {
        guard let lease = try? node.leases.acquire([.root(id)], for: .idleCopy) else { return nil }
        let machine = try await machines.writer(id).load()
        guard machine.status.phase.holdsNothing, machine.hasOwnDisk, machine.allows(.idleCopy) else { return nil }
        return (machine, lease)
    }

    /// Copies volumes to their paths. Returns false while `covey cp` has one. Errors: ``ErrorCode/conflict`` if a VM does.
    ///
    /// - Parameter heldBack: VMs whose start waits for a lease, and that so write nothing whatever their phase.
    func copy(_ paths: [VolumeID: String], heldBack: Set<MachineID> = [], progress: @escaping DiskCopies.Progress)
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
        try await requireRoom(for: [copies], and: [], in: directory)
    }

    /// The same for several VMs and further volumes.
    func requireRoom(for all: [CopiedDisks], and further: [VolumeID], in directory: String) async throws {
        var files: [String] = []
        for id in Set(all.flatMap(\.volumes.keys) + further) {
            let volume = try await records.get(id)
            guard volume.status.node ?? node.id == node.id else {
                let user = all.first { $0.volumes[id] != nil }.map { " than vm \($0.machine.metadata.name)" }
                throw CoveyError(
                    .conflict, "volume \(volume.metadata.name) is on another node\(user ?? "")",
                    resource: ResourceReference("volume", volume.metadata.name))
            }
            files.append(try await volumes.volume(id).path)
        }
        var folders: [String] = []
        for copies in all where copies.root != nil {
            files.append(try await image(of: copies.machine).path)
            folders.append(node.layout.folder(copies.machine.metadata.id))
        }
        try await node.pool.run { [files, folders] in
            let roots = try folders.filter(fileExists).flatMap { folder in
                try listFolder(folder).filter { $0.hasPrefix("root") }.map { "\(folder)/\($0)" }
            }
            try CoveySystem.requireRoom(forCopyOf: files + roots, in: directory, "copying the disks of a VM")
        }
    }

    private func checkUnwritten(_ id: VolumeID, except heldBack: Set<MachineID>) async throws {
        let volume = try await records.get(id)
        for user in volume.spec.attachments where !user.readOnly && !heldBack.contains(user.machine) {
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
