internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem

/// Gives a new VM its own copies of the volumes in the snapshot that it starts from.
struct RestoredVolumes: Sendable {
    let vm: MachineContext
    let snapshots: SnapshotFiles

    private var staged: String { "\(vm.layout.folder(vm.id))/volume.new" }

    /// Idempotent. Returns whether the VM's spec has changed.
    func provide(for machine: VirtualMachine) async throws -> Bool {
        guard machine.beginsAsCopy, !machine.isItsOwnOrigin, let template = machine.spec.origin?.template,
            let snapshot = try await snapshots.snapshot(template), !snapshot.status.volumes.isEmpty
        else { return false }
        var hasChanged = false
        for copy in snapshot.status.volumes {
            let volume = try await vm.store.volumes.add(copy, of: snapshot.metadata.id, to: vm.id)
            let id = volume.metadata.id
            if !machine.spec.volumeIDs.contains(id) { hasChanged = true }
            guard volume.status.state.isAwaited else { continue }
            try vm.faults.reach("restore.volume")
            try await snapshots.verify(snapshot)
            try await fill(id, from: snapshots.volumes.path(copy.id, in: template))
        }
        try await vm.pool.run { try removeFile(staged) }
        return hasChanged
    }

    private func fill(_ id: VolumeID, from file: String) async throws {
        let library = snapshots.volumes.library
        // The volume controller accepts a file that is there, so it is never replaced.
        if try await ifFound({ try await library.volume(id) }) == nil {
            try await vm.pool.run {
                try makeFolder(parentFolder(staged))
                try removeFile(staged)
            }
            try await withWorkDeadline(SnapshotVolumes.copyLimit, "copying the snapshot's volumes") {
                try await library.duplicate(file, to: staged)
            }
            try await library.install(staged, as: id)
        }
        try vm.faults.reach("restore.filled")
        let stored = try await library.volume(id)
        try await vm.store.volumes.updateStatus(id) { $0.becomeReady(stored) }
    }
}
