internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Glibc
internal import Logging

/// Puts the files of a VM that has moved here into place, and quarantines those that they supersede.
///
/// It only creates links until the marker says that it has finished, so that it can start again after a crash.
struct Arrival {
    let vm: MachineContext
    let copies: IncomingCopies
    let disks: any MachineDiskStore
    let volumes: any VolumeLibrary

    private var folder: String { vm.layout.folder(vm.id) }
    private var marker: String { MoveMarker.path(in: folder) }

    /// Idempotent. Until it succeeds, nothing else may look at the VM's files.
    func complete() async throws {
        guard let machine = try await ifFound({ try await vm.store.load() }), let move = machine.status.move else {
            return
        }
        do {
            try await copies.with(vm.id) { try await install($0, move) }
        } catch let error as CoveyError where error.code == .notFound {
            if machine.spec.deleting { return }
            try await vm.setCondition(.ready, .no, reason: "DisksMissing", error.description, current: machine)
            throw error
        }
        await vm.node.confirm(.vm, "\(vm.id)", generation: move.number)
        try await vm.node.confirm(move.volumes, in: vm.store.volumes)
        for id in move.volumes { try await growToRecordedSize(id) }
    }

    /// A copy from a running VMM has the size at which that opened the volume, which may have grown since.
    private func growToRecordedSize(_ id: VolumeID) async throws {
        _ = try await ifFound {
            let status = try await vm.store.volumes.get(id).status
            if status.node == vm.node.id, let size = status.size { _ = try await volumes.grow(id, to: size) }
        }
    }

    /// The volumes that were installed for the target of a live migration; nil if the files are not that run's. Blocks.
    func volumes(installedForRun generation: Int64) throws -> [VolumeID]? {
        let move = try MoveMarker.read(in: folder, at: vm.clock.now())?.move
        return move?.run == generation ? move?.volumes : nil
    }

    func install(_ copy: StoredCopy, _ move: MachineMove) async throws {
        let (folder, marker, pool) = (folder, marker, vm.pool)
        let (begun, done) = (
            MoveMarker(move: move, isComplete: false).text, MoveMarker(move: move, isComplete: true).text
        )
        let state = try await pool.run { fileExists(marker) ? try readText(marker) : nil }
        if state != done {
            if move.lacksRootDisk { try await copies.volumes.assemble(copy, of: vm.id, as: "move", from: move.volumes) }
            let header = move.hasCopy ? try await pool.run { try copy.settle() } : nil
            guard header != nil || !move.hasCopy else {
                throw CoveyError(
                    .notFound, "the copy of the VM's disks is missing from \(copy.path), or is damaged",
                    remedy: "restore that directory, or delete the VM")
            }
            if state != begun {
                let superseded = [folder] + move.volumes.map(volumes.place)
                let kept = try await pool.run {
                    let kept = try superseded.compactMap { try moveAside($0) }
                    try makeFolder(folder)
                    try writeFileAtomically(marker, Array(begun.utf8))
                    try syncFolder(parentFolder(folder))
                    return kept
                }
                for path in kept { vm.logger.notice("superseded data quarantined", metadata: ["path": "\(path)"]) }
            }
            try vm.faults.reach("arrival.begun")
            if let header { try await link(copy, header, move) }
            try vm.faults.reach("arrival.linked")
            try await pool.run { try writeFileAtomically(marker, Array(done.utf8)) }
            try await copies.volumes.keepNamed(in: copy, of: vm.id)
            // A later copy may be the replica that the next migration leaves here.
            try await vm.node.gate.discard(.copy(copy, DataNote()), because: .installed)
        }
    }

    private func link(_ copy: StoredCopy, _ header: CopyHeader, _ move: MachineMove) async throws {
        let (folder, suspended, root) = (folder, vm.layout.suspended(vm.id), "\(copy.path)/\(CopyName.root)")
        let hasRoot = try await vm.pool.run {
            for name in try listFiles(in: copy.path) where name.hasPrefix(CopyName.files) {
                let target = "\(folder)/\(name.dropFirst(CopyName.files.count))"
                try makeFolder(parentFolder(target))
                try removeFile(target)
                try check("link", target) { Glibc.link("\(copy.path)/\(name)", target) }
            }
            if var run = try RunRecord.read("\(suspended)/run.json") {
                (run.tools, run.template) = ("\(suspended)/tools", nil)
                try run.write(to: "\(suspended)/run.json")
            }
            try syncFolders(below: folder)
            return fileExists(root)
        }
        if hasRoot { try await disks.install(root, at: vm.layout.disk(vm.id), imageDigest: header.imageDigest) }
        for id in move.volumes { try await volumes.install("\(copy.path)/\(CopyName.volume(id))", as: id) }
    }
}
