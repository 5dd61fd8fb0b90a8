internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// What snapshots are made of on this node: a disk over layers that nobody writes to, and where the machine ran its memory.
extension MachineHost {
    /// The memory of a snapshot.
    func memory(ofSnapshot template: TemplateID) -> KeptMemory { KeptMemory(folder: layout.snapshot(template)) }

    /// The snapshot that a template is; nil where it is that of a fork.
    func snapshot(_ template: TemplateID) async throws -> Snapshot? {
        do {
            return try await repositories.snapshots.get(template.snapshot)
        } catch let error as CoveyError where error.code == .notFound {
            return nil
        }
    }

    /// Makes a machine's disk a layer that the snapshot stands on with it, and keeps the memory under a second name;
    /// idempotent, as long as the machine does not run on.
    ///
    /// - Parameter memory: What was written of the machine; nil where it stood still without.
    func keep(_ template: TemplateID, of machine: VirtualMachine, memory: KeptMemory?, at: Timestamp) async throws {
        try await layerDisk(of: machine, for: template, with: layout.snapshotDisk(template))
        try faults.reach("snapshot.disk")
        let own = self.memory(ofSnapshot: template)
        let (record, written) = try await pool.run { [layout] in
            let record = try memory?.share(with: own)
            let layer = layout.layer(template, run: machine.status.runGeneration)
            return (record, try measure(layout.layers, beginningWith: layer.dropFirst(layout.layers.count + 1) + "."))
        }
        try faults.reach("snapshot.memory")
        try await repositories.snapshots.updateStatus(template.snapshot) { status in
            status.state = .building
            status.takenAt = at
            status.memory = record?.size.map { ByteCount($0) }
            status.disk = written
            status.driver = record?.driver
            status.vmmVersion = record?.vmmVersion
            status.accelerator = record?.accelerator
        }
    }

    /// Makes a snapshot's memory outlive its host's boot, which its machine did not wait for. Idempotent.
    /// Errors: ``ErrorCode/corrupt`` where the host has booted since, ``ErrorCode/deadline``, what the disk answers.
    func secure(_ template: TemplateID, of machine: VirtualMachine) async throws {
        let own = memory(ofSnapshot: template)
        try await withDeadline(MachineWorker.limit(machine), "making the machine's memory durable") { [pool, bootID] in
            try await pool.run { try own.secure(boot: bootID, $0) }
        }
        try faults.reach("snapshot.secured")
    }

    /// Takes away a snapshot that was asked for and will not be; one that is whole stays. Idempotent.
    func abandonSnapshot(_ template: TemplateID) async throws {
        guard let snapshot = try await snapshot(template), snapshot.status.state.isAwaited else { return }
        try await removeSnapshot(template)
    }

    /// Removes a snapshot: files first, so that a record is left where that fails. Idempotent.
    func removeSnapshot(_ template: TemplateID) async throws {
        let memory = memory(ofSnapshot: template)
        try await pool.run { try memory.remove() }
        try await disks.remove(at: layout.snapshotDisk(template))
        try faults.reach("snapshot.files")
        try await collectLayers()
        try await repositories.snapshots.remove(template.snapshot)
    }
}

/// What the files of a folder take on disk whose names begin so. Blocks.
private func measure(_ folder: String, beginningWith start: Substring) throws -> ByteCount {
    var sum: Int64 = 0
    for name in try listFolder(folder) where name.hasPrefix(start) {
        sum += try FileFacts("\(folder)/\(name)").allocated
    }
    return ByteCount(sum)
}

extension MachineWorker {
    /// Takes a snapshot of a machine that stands still. Returns whether what is said of it has changed.
    func keepStill(_ machine: VirtualMachine, _ request: ForkRequest) async throws -> Bool {
        if machine.status.suspended == nil, try await host.snapshot(request.template)?.spec.wantsMemory == true {
            let name = machine.metadata.name
            try await forget(request, machine)
            return try await giveUp(
                request,
                CoveyError(
                    .conflict, "vm \(name) ended before its memory was kept",
                    remedy: "ask once more for its disk alone: covey snapshot create \(name)"))
        }
        // Whoever copies the disk has seen the request, or is waited for.
        guard !host.loans.isLent(id) else {
            wake(after: .seconds(1))
            return false
        }
        do {
            try await host.checkDepth(machine)
            let memory = machine.status.suspended.map { _ in KeptMemory(folder: host.layout.suspended(id)) }
            try await host.keep(
                request.template, of: machine, memory: memory, at: machine.status.endedAt ?? host.clock.now())
            let layers = try await shortenDisk()
            try await host.repositories.machines.updateStatus(id) { $0.diskLayers = layers }
        } catch let fault as FaultInjected {
            throw fault
        } catch is CancellationError {
            throw CancellationError()
        } catch {
            let problem = CoveyError.wrapping(error)
            logger.warning("no snapshot", metadata: ["error": "\(problem)"])
            return try await giveUp(request, problem)
        }
        try await finishSnapshot(request, ForkOutcome(template: request.template))
        try await store(ForkOutcome(template: request.template))
        return true
    }

    /// Takes a snapshot back that cannot be, of a machine that stands still.
    private func giveUp(_ request: ForkRequest, _ error: CoveyError) async throws -> Bool {
        try await host.abandonSnapshot(request.template)
        try await store(ForkOutcome(template: request.template, error: error))
        return true
    }

    /// Says that a snapshot is whole.
    func finishSnapshot(_ request: ForkRequest, _ outcome: ForkOutcome) async throws {
        guard request.isSnapshot else { return }
        try await host.repositories.snapshots.updateStatus(request.template.snapshot) { status in
            status.state = .ready
            status.stoodStillMilliseconds = outcome.stoodStillMilliseconds
        }
        snapshotDue = nil
        try await unsay(try await host.repositories.machines.get(id), Self.unsnapshotted)
        try host.faults.reach("snapshot.ready")
        try await host.repositories.machines.updateStatus(id) { $0.lastSnapshot = request.template.snapshot }
    }

    /// What a start goes on with of a snapshot; nil boots from its disk.
    /// Errors: ``ErrorCode/conflict`` where it cannot be used any more, ``ErrorCode/unsupported`` where its memory cannot be
    /// gone on with here.
    func snapshotRun(_ snapshot: Snapshot, _ machine: VirtualMachine) async throws -> KeptRun? {
        let name = snapshot.metadata.name
        let kept = host.memory(ofSnapshot: snapshot.metadata.id.template)
        do {
            try snapshot.checkUsable()
            guard snapshot.status.memory != nil, !machine.spec.startsCold else { return nil }
            let record = try await host.pool.run { try kept.readRecord() }
            try await host.checkMemory(of: record)
            guard record.spec.networks.count == machine.spec.networks.count else {
                throw CoveyError(.conflict, "it had \(record.spec.networks.count) networks, and the machine has others")
            }
            // One that is put back has only itself to share with.
            if !machine.isItsOwnOrigin,
                let memory = try await host.sharedMemory(of: snapshot.metadata.id.template, kept, record)
            {
                return KeptRun(kept, record, memory, state: kept.devices, template: snapshot.metadata.id.template)
            }
            return KeptRun(kept, try await host.pool.run { try kept.read($0) })
        } catch let error as CoveyError where !error.isOutage && error.code != .cancelled {
            // Nothing of the machine has been touched: its next start is that of what it is.
            if machine.isItsOwnOrigin { _ = try await host.repositories.machines.updateSpec(id) { $0.origin = nil } }
            throw CoveyError(
                error.code, "vm \(machine.metadata.name) cannot go on with snapshot \(name): \(error.message)",
                remedy: "covey snapshot restore --cold \(name) boots from its disk")
        }
    }
}
