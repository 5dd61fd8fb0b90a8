internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Removes a VM from the host and the store, from any state. Every step is idempotent.
struct Deletion {
    let vm: MachineContext
    let hooks: Hooks
    let cleanup: RunCleanup
    let operations: OperationsHook
    let copyGuests: CopyGuests
    let channels: ExecChannels
    let templates: Templates
    let snapshots: SnapshotFiles
    let layers: DiskLayers
    let visits: MachineVisits
    let outputs: TaskOutputs
    let disk: DiskMonitor

    func delete(_ machine: VirtualMachine) async throws {
        try await disk.makeRoom(for: .deletion)
        try await vm.store.recordProgress { try $0.move(to: .deleting) }
        try vm.faults.reach("delete.recorded")
        try await copyGuests.abort(vm.id)
        await hooks.cancelJobs()
        let setupError = vm.run?.state.setupError
        await vm.slot.release()
        try await cleanup.cleanUp(machine.status.runGeneration)
        try vm.faults.reach("delete.cleaned")
        try await channels.finishAll(vm.id, code: machine.status.exitCode ?? 137, reason: setupError)
        var result: AttemptResult?
        if let assignment = machine.spec.task {
            try await outputs.keepLog(of: vm.id, assignment.task, assignment.attempt)
            result =
                try await outputs.result(of: assignment) ?? setupError.map { .init(.startFailed, message: $0.message) }
        }
        try await channels.forget(vm.id)
        let note = try await vm.node.gate.remove(machine)
        try vm.faults.reach("delete.disk")
        let owned = [machine.status.forking, machine.status.suspended?.template, machine.pendingFork?.template]
        for case let template? in owned { try await templates.remove(template) }
        if let request = machine.pendingFork, request.isSnapshot { try await snapshots.abandon(request.template) }
        if machine.spec.fork != nil { try await deleteOwnedSnapshots() }
        try await layers.collect()
        try vm.faults.reach("delete.folder")
        try await vm.store.remove(result: result)
        visits.forget(vm.id)
        for id in machine.volumesToDiscard.compactMap(\.volumeID) { try await vm.store.discard(volume: id) }
        try vm.faults.reach("delete.removed")
        try await operations.finishAfterDeletion(
            note: note, startError: machine.spec.removeWhenStopped ? setupError ?? machine.status.lastError : nil)
    }

    private func deleteOwnedSnapshots() async throws {
        let records = vm.store.snapshots
        for snapshot in try await records.list(labels: [Snapshot.ownerLabel: "\(vm.id)"]).items
        where !snapshot.spec.deleting {
            do {
                _ = try await records.requestRemoval(
                    snapshot.metadata.id, node: vm.node.id, requestID: "owner-\(snapshot.metadata.id)")
            } catch let error as CoveyError where error.code == .conflict || error.code == .notFound { continue }
        }
    }
}

extension VirtualMachine {
    /// Its anonymous volumes under `--rm`, or else the copies that it got for a first run that never began.
    fileprivate var volumesToDiscard: [VolumeMount] {
        if spec.removeWhenStopped { return spec.declaredVolumes.filter(\.anonymous) }
        return beginsAsCopy && !isItsOwnOrigin ? spec.writableVolumes.filter(\.anonymous) : []
    }
}
