internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Glibc

/// The copies of volumes in a node's snapshots: `docs/adr/0083-volume-snapshots.md`.
struct SnapshotVolumes: Sendable {
    /// The time for copying all volumes of one VM, into a snapshot or out of it.
    static let copyLimit = Duration.seconds(600)

    let node: NodeContext
    let repositories: Repositories
    let library: any VolumeLibrary

    /// The file of one copy, which is never written to again.
    func path(_ volume: VolumeID, in template: TemplateID) -> String {
        "\(node.layout.snapshotVolumes(template))/\(CopyName.volume(volume))"
    }

    /// Copies the writable volumes of a VM that is stopped, or paused with its disks flushed. A repeat copies them again.
    ///
    /// - Parameter mounted: The volumes that its saved memory has.
    func capture(
        _ template: TemplateID, of machine: VirtualMachine, mounted: [VolumeMount], _ writer: MachineWriter
    ) async throws {
        var mounts = mounted.filter { !$0.readOnly }
        mounts += machine.spec.writableVolumes.filter { mount in !mounted.contains { $0.volumeID == mount.volumeID } }
        let directory = node.layout.snapshotVolumes(template)
        if fileExists(directory) {
            try await store([], template, writer)
            try await node.gate.discard(.directory(directory), because: .incomplete)
        }
        guard !mounts.isEmpty else { return }
        try await repositories.nodes.require(.volumeSnapshots)
        let names = mounts.compactMap { mount in mount.volumeID.map { ($0, mount.volume) } }
        let lease = try node.leases.acquireForReading(Dictionary(names) { first, _ in first })
        defer { lease.release() }
        var described: [SnapshotVolume] = []
        for mount in mounts { described.append(try await describe(mount, of: machine)) }
        let copies = described
        try await writer.storageAllowance(of: machine.metadata.tenant)?
            .check(copies.reduce(0) { $0 + $1.allocated.bytes }, for: "the snapshot")
        try await node.pool.run { try makeFolder(directory) }
        try await withWorkDeadline(Self.copyLimit, "copying the VM's volumes") {
            for copy in copies {
                try await library.duplicate(try await library.volume(copy.id).path, to: path(copy.id, in: template))
            }
        }
        try await node.pool.run { try sync(directory) }
        try node.faults.reach("snapshot.volumes")
        try await store(try await measured(copies, in: template), template, writer)
    }

    /// The same copies with the sizes of their files.
    func measured(_ copies: [SnapshotVolume], in template: TemplateID) async throws -> [SnapshotVolume] {
        try await node.pool.run {
            try copies.map { copy in
                let facts = try FileFacts(path(copy.id, in: template))
                var copy = copy
                copy.size = ByteCount(facts.size)
                copy.allocated = ByteCount(facts.allocated)
                return copy
            }
        }
    }

    /// Checks that a snapshot's copies have the sizes at which they were taken. Errors: ``ErrorCode/corrupt``.
    func verify(_ snapshot: Snapshot) async throws {
        try await node.pool.run {
            for copy in snapshot.status.volumes {
                let file = path(copy.id, in: snapshot.metadata.id.template)
                let subject = "its copy of volume \(copy.name), \(file),"
                guard fileExists(file) else { throw CoveyError(.corrupt, "\(subject) is missing") }
                let size = try FileFacts(file).size
                guard size != copy.size.bytes else { continue }
                throw CoveyError(.corrupt, "\(subject) has \(size) bytes instead of \(copy.size.bytes)")
            }
        }
    }

    /// Links a snapshot's copies into a directory, for an export or a transfer.
    func link(_ snapshot: Snapshot, into directory: String) async throws {
        try await node.pool.run {
            for copy in snapshot.status.volumes {
                let file = path(copy.id, in: snapshot.metadata.id.template)
                try check("link", file) { Glibc.link(file, "\(directory)/\(CopyName.volume(copy.id))") }
            }
        }
    }

    /// Gives a snapshot the copies that have arrived in a directory, by hard links. Returns their paths there.
    @discardableResult
    func adopt(_ template: TemplateID, from directory: String) async throws -> [String] {
        try await node.pool.run { [target = node.layout.snapshotVolumes(template)] in
            let names = try listFolder(directory).filter { $0.hasPrefix(CopyName.volumes) }
            guard !names.isEmpty else { return [] }
            try makeFolder(target)
            for name in names { try check("link", name) { Glibc.link("\(directory)/\(name)", "\(target)/\(name)") } }
            try sync(target)
            return names.map { "\(directory)/\($0)" }
        }
    }

    /// Call it under the lease: a volume that the VM does not use can be detached at any time, and get another writer.
    private func describe(_ mount: VolumeMount, of machine: VirtualMachine) async throws -> SnapshotVolume {
        guard let id = mount.volumeID else {
            throw CoveyError(.internalError, "volume \(mount.volume) was not resolved")
        }
        let volume = try await repositories.volumes.get(id)
        let name = volume.metadata.name
        guard volume.spec.attachments.contains(where: { $0.machine == machine.metadata.id }) else {
            throw CoveyError(
                .conflict, "volume \(name) was detached during the snapshot", remedy: "take the snapshot again",
                resource: ResourceReference("volume", name), retryable: true)
        }
        let stored = try await library.volume(id)
        return SnapshotVolume(
            id: id, name: name, path: mount.path, format: volume.spec.format, size: stored.size,
            allocated: stored.allocated)
    }

    private func store(_ copies: [SnapshotVolume], _ template: TemplateID, _ writer: MachineWriter) async throws {
        try await writer.snapshots.updateStatus(template.snapshot) { $0.volumes = copies }
    }

    private func sync(_ directory: String) throws {
        try syncFolder(directory)
        try syncFolder(parentFolder(directory))
    }
}
