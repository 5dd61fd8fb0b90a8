internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging

/// Reverts a VM's root disk and volumes to a snapshot, all or none of them.
///
/// The volumes are first copied to the VM's directory, which changes nothing. A marker then commits the revert. As long
/// as it exists, the VM does not start, the snapshot is not deleted, and ``finish()`` can be repeated.
struct VolumeRevert: Sendable {
    let vm: MachineContext
    let snapshots: SnapshotFiles
    let layers: DiskLayers
    let images: any ImageLibrary

    private var directory: String { vm.layout.revert(vm.id) }
    private var library: any VolumeLibrary { snapshots.volumes.library }

    /// The snapshot that a VM's committed revert still needs. Blocks.
    static func committed(_ id: MachineID, _ layout: NodeLayout) throws -> SnapshotID? {
        let path = marker(id, layout)
        guard fileExists(path) else { return nil }
        guard let snapshot = SnapshotID(String(decoding: try readFile(path, limit: 1024), as: UTF8.self)) else {
            throw CoveyError(.corrupt, "\(path) does not name a snapshot")
        }
        return snapshot
    }

    /// Finishes an interrupted revert. Verifies the snapshot of the VM's pending one, and carries that out if the snapshot
    /// has volumes.
    func run(_ machine: VirtualMachine, over image: StoredImage) async throws {
        try await finish()
        guard machine.beginsAsCopy, machine.isItsOwnOrigin, let template = machine.spec.origin?.template,
            let snapshot = try await snapshots.snapshot(template)
        else { return }
        var kept: [String] = []
        do {
            try await snapshots.verify(snapshot, diskOver: image)
            if !snapshot.status.volumes.isEmpty { try await stage(snapshot) }
            kept = try await keepInTrash(machine, before: snapshot)
            if snapshot.status.volumes.isEmpty { return }
            try await commit(snapshot.metadata.id)
        } catch let error where !error.stopsWorker {
            let problem = CoveyError.wrapping(error)
            if problem.isOutage { throw problem }
            let isCommitted = try await vm.pool.run { try Self.committed(vm.id, vm.layout) != nil }
            for path in kept where !isCommitted {
                try await vm.node.gate.discard(.directory(path), because: .installed)
            }
            try await finish()
            // Its disks match each other, so its next start is an ordinary one.
            try await vm.store.updateSpec { $0.origin = nil }
            throw problem
        }
        try vm.faults.reach("revert.committed")
        try await finish()
    }

    /// The same as ``finish()``, for a new daemon. A failure must not keep the VM from being deleted; a start repeats it.
    func recover() async throws {
        do { try await finish() } catch let error where !error.stopsWorker {
            vm.logger.error("cannot finish a revert", metadata: ["error": "\(error)"])
        }
    }

    /// Completes a committed revert, and discards any other.
    private func finish() async throws {
        guard fileExists(directory) else { return }
        if let snapshot = try await vm.pool.run({ try Self.committed(vm.id, vm.layout) }) {
            try await replaceDisks(with: snapshot)
            try await vm.pool.run {
                try removeFile(Self.marker(vm.id, vm.layout))
                try syncFolder(directory)
            }
        }
        try await vm.pool.run { try removeTree(directory) }
    }

    /// The files are replaced, and never written over, so links keep their data. Returns the entries.
    private func keepInTrash(_ machine: VirtualMachine, before snapshot: Snapshot) async throws -> [String] {
        let reason = "it was reverted to snapshot \(snapshot.metadata.name)"
        let volumes = machine.spec.writableVolumes.compactMap(\.volumeID).filter(
            snapshot.status.volumes.map(\.id).contains)
        return try await vm.node.gate.intake.keep(machine, volumes: volumes, because: reason)
    }

    private func stage(_ snapshot: Snapshot) async throws {
        let id = snapshot.metadata.id
        // A volume could be detached until the start had stored its phase.
        _ = try await vm.store.volumes.revertible(to: snapshot, of: try await vm.store.load())
        try await vm.pool.run { try makeFolder(directory) }
        try await withWorkDeadline(SnapshotVolumes.copyLimit, "copying the snapshot's volumes") {
            for copy in snapshot.status.volumes {
                try await library.duplicate(
                    snapshots.volumes.path(copy.id, in: id.template), to: "\(directory)/\(copy.id)")
            }
        }
        try vm.faults.reach("revert.staged")
    }

    private func commit(_ id: SnapshotID) async throws {
        try await vm.pool.run {
            try syncFolder(directory)
            try syncFolder(parentFolder(directory))
            try writeFileAtomically(Self.marker(vm.id, vm.layout), Array(id.description.utf8))
        }
    }

    private func replaceDisks(with snapshot: SnapshotID) async throws {
        // The memory of a suspended VM belongs to the disks that are replaced.
        let machine = try await vm.store.updateStatus { $0.suspended = nil }
        guard let image = machine.spec.imageID else { throw CoveyError(.internalError, "the VM has no image") }
        try await layers.share(snapshot.template, with: vm.id, over: try await images.image(image))
        try vm.faults.reach("revert.disk")
        // One that was detached after a failure is no longer this VM's to overwrite.
        for id in machine.spec.writableVolumes.compactMap(\.volumeID) where fileExists("\(directory)/\(id)") {
            try await library.install("\(directory)/\(id)", as: id)
            let stored = try await library.grow(id, to: try await vm.store.volumes.get(id).spec.size)
            try await vm.store.volumes.updateStatus(id) { $0.allocated = stored.allocated }
            try vm.faults.reach("revert.volume")
        }
    }

    private static func marker(_ id: MachineID, _ layout: NodeLayout) -> String { "\(layout.revert(id))/snapshot" }
}
