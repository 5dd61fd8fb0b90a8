internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Logging

/// Stores the result of a snapshot, and takes the snapshots of stopped VMs.
struct SnapshotRecorder {
    let vm: MachineContext
    let saved: SavedMemory
    let files: SnapshotFiles
    let layers: DiskLayers
    let merge: MergeJob
    let schedule: SnapshotScheduleHook

    /// Snapshots a stopped or suspended VM within the turn, so that it cannot start. Returns whether that is over.
    func captureStopped(_ machine: VirtualMachine, _ request: ForkRequest) async throws -> Bool {
        if machine.status.suspended == nil, try await files.snapshot(request.template)?.spec.wantsMemory == true {
            let name = machine.metadata.name
            try await saved.discardCapture(request, of: machine)
            let error = CoveyError(
                .conflict, "vm \(name) stopped before its memory was saved",
                remedy: "take a disk-only snapshot: covey snapshot create \(name)")
            try await abandon(request, error)
            return true
        }
        // A copy of the disk has either seen the request, or is waited for.
        guard vm.node.leases.allows(.capture, on: .root(vm.id)) else {
            vm.alarms.wake(after: .seconds(1))
            return false
        }
        do {
            try await layers.checkDepth(machine, vm.store)
            try machine.checkVolumesMatchDisk()
            let mounted =
                machine.status.suspended == nil
                ? [] : try await vm.pool.run { [saved] in try saved.directory.readRecord().spec.volumes }
            try await files.volumes.capture(request.template, of: machine, mounted: mounted, vm.store)
            try await files.capture(
                request.template, of: machine, memory: machine.status.suspended == nil ? nil : saved.directory,
                at: machine.status.endedAt ?? vm.clock.now(), vm.store)
            let depth = try await merge.shortenDisk()
            try await vm.store.updateStatus { $0.diskLayers = depth }
        } catch let error where !error.stopsWorker {
            let problem = CoveyError.wrapping(error)
            vm.logger.warning("snapshot failed", metadata: ["error": "\(problem)"])
            try await abandon(request, problem)
            return true
        }
        let outcome = ForkOutcome(template: request.template)
        try await markReady(request, outcome)
        try await vm.store.record(outcome)
        return true
    }

    func markReady(_ request: ForkRequest, _ outcome: ForkOutcome) async throws {
        try await vm.store.snapshots.updateStatus(request.template.snapshot) { status in
            status.state = .ready
            status.stoodStillMilliseconds = outcome.stoodStillMilliseconds
        }
        try await schedule.snapshotSucceeded()
        try vm.faults.reach("snapshot.ready")
        try await vm.store.updateStatus { $0.lastSnapshot = request.template.snapshot }
    }

    /// Removes the failed snapshot of a running VM.
    func fail(_ request: ForkRequest, _ error: CoveyError) async throws {
        try await files.abandon(request.template)
        try await schedule.snapshotFailed(error)
    }

    private func abandon(_ request: ForkRequest, _ error: CoveyError) async throws {
        try await files.abandon(request.template)
        try await vm.store.record(ForkOutcome(template: request.template, error: error))
    }
}

extension VirtualMachine {
    /// Errors: ``ErrorCode/conflict`` if a volume is missing, or only some of its disks may have been restored.
    fileprivate func checkVolumesMatchDisk() throws(CoveyError) {
        guard !spec.writableVolumes.isEmpty, beginsAsCopy || spec.unclaimedVolumes.contains(where: { !$0.readOnly })
        else { return }
        let reason = beginsAsCopy ? "has not been restored from its snapshot yet" : "has left a volume to another VM"
        throw CoveyError(
            .conflict, "vm \(metadata.name) \(reason)", remedy: "start it first: covey vm start \(metadata.name)",
            resource: ResourceReference("vm", metadata.name))
    }
}
