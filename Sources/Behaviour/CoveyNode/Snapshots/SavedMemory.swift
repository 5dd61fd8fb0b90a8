internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

/// Writes and opens the memory that one VM is restored from: its own, a template's or a snapshot's.
struct SavedMemory: Sendable {
    let vm: MachineContext
    let drivers: Drivers
    let templates: Templates
    let snapshots: SnapshotFiles

    /// Where the VM's own memory is saved.
    var directory: KeptMemory { KeptMemory(folder: vm.layout.suspended(vm.id)) }

    /// Removes the VM's own saved memory; idempotent.
    func remove() async throws { try await vm.pool.run { try directory.remove() } }

    /// Removes what was captured of a VM that stopped before the capture was stored.
    func discardCapture(_ request: ForkRequest, of machine: VirtualMachine) async throws {
        try await templates.remove(request.template)
        if machine.status.suspended == nil { try await remove() }
    }

    // MARK: Saving

    /// Records the devices that a run starts with. A boot also removes the tools disk of an earlier run.
    func writeRunRecord(
        _ machine: VirtualMachine, _ plan: LaunchPlan, _ handle: MachineHandle, template: TemplateID?
    ) async throws {
        let processor = try await drivers.processor(plan.accelerator)
        var record = RunRecord(
            runGeneration: plan.runGeneration, spec: machine.spec, tools: plan.disks[1].path, driver: handle.driver,
            vmmVersion: handle.vmmVersion, accelerator: plan.accelerator, processor: processor)
        record.template = template
        if plan.room.bytes > 0 { record.room = plan.room }
        record.hostKernel = vm.settings.hostKernel
        if plan.tuning != DeviceTuning() { record.tuning = plan.tuning }
        if plan.accelerator == .kvm, plan.tuning.addressBits != nil { record.version = 2 }
        // A restored store learns the devices of a newer run from here.
        record.shape = machine.status.shape
        if plan.accelerator == .kvm { record.hidesNesting = !plan.nestedVirtualization }
        // After a power cut, a restored store still needs to learn which volumes the VM had.
        let durability: FileDurability = machine.spec.volumes.isEmpty ? .volatile : .durable
        try await vm.pool.run { [record, boots = plan.state == nil] in
            try record.write(to: vm.layout.runRecord(vm.id), durability)
            if boots { try removeFile(vm.layout.tools(vm.id)) }
        }
    }

    /// The VMM and the record of its current devices. Errors: why the run's memory cannot be saved.
    func checkSavable(_ machine: VirtualMachine, _ run: ActiveRun) async throws -> (any SavingVMM, RunRecord) {
        let name = machine.metadata.name
        let mounts = try await RunMounts.read(vm.id, run.generation, on: vm.node)
        guard run.member == nil, mounts?.writableVolumes.isEmpty != false, mounts?.copiedVolumes == nil else {
            throw CoveyError(
                .unsupported,
                "vm \(name) shares its kernel, or has filled, repaired or copied a read-only volume, so its memory "
                    + "cannot be saved", remedy: "stop the containers that it shares with, and restart it")
        }
        guard let vmm = run.vmm as? any SavingVMM else {
            throw CoveyError(
                .unsupported, "VMs of the \(run.vmm.handle.driver.rawValue) driver cannot be suspended",
                remedy: "stop the VM, or create it with another --driver")
        }
        guard run.vmm.handle.helpers?.isEmpty ?? true else {
            throw CoveyError(
                .unsupported, "vm \(name) has a shared directory, whose state cannot be saved",
                remedy: "stop the VM, or create it without --share")
        }
        guard var record = try await vm.pool.run({ try RunRecord.read(vm.layout.runRecord(vm.id)) }),
            record.runGeneration == run.generation
        else {
            throw CoveyError(
                .unsupported, "vm \(name) was started by an older covey, which did not record its devices",
                remedy: "restart the VM")
        }
        record.note(machine)
        return (vmm, record)
    }

    /// Syncs written memory and moves it into place. Returns its size. Errors: ``ErrorCode/deadline``.
    ///
    /// - Parameter syncsLater: Whether the sync is left to ``SnapshotFiles/sync(_:within:)``.
    func commit(
        _ target: KeptMemory, _ file: SharedDescriptor, _ record: RunRecord, syncsLater: Bool = false,
        within limit: Duration
    ) async throws -> ByteCount {
        try await withWorkDeadline(limit, "syncing the VM's memory to disk") {
            try await vm.pool.run { try target.finish(file, record, boot: syncsLater ? vm.node.bootID : nil, $0) }
        }
    }

    // MARK: Restoring

    /// The memory of a suspended VM. Errors: why it cannot be restored.
    func openSuspended(_ machine: VirtualMachine) async throws -> KeptRun {
        do {
            let record = try await vm.pool.run { try directory.read($0) }
            try await drivers.checkRestorable(record)
            guard record.spec.networks.map(\.guestView) == machine.spec.networks.map(\.guestView) else {
                throw CoveyError(.conflict, "the VM's networks or addresses have changed since it was suspended")
            }
            return KeptRun(directory, record)
        } catch let error as CoveyError {
            let name = machine.metadata.name
            throw CoveyError(
                error.code, "cannot restore the saved memory of vm \(name): \(error.message)",
                remedy: "discard the saved memory and boot: covey vm start --cold \(name)")
        }
    }

    /// The memory of the snapshot or template that a VM starts from; nil to boot from its disk.
    func open(_ origin: MachineOrigin, for machine: VirtualMachine) async throws -> KeptRun? {
        if let snapshot = try await snapshots.snapshot(origin.template) { return try await open(snapshot, machine) }
        let source = templates.directory(origin.template)
        let memory = try await templates.memory(of: origin.template)
        var record = try await vm.pool.run { try source.read($0) }
        try record.replaceVolumes(withThoseOf: machine)
        return KeptRun(source, record, memory, template: origin.template)
    }

    private func open(_ snapshot: Snapshot, _ machine: VirtualMachine) async throws -> KeptRun? {
        let (name, template) = (snapshot.metadata.name, snapshot.metadata.id.template)
        let source = snapshots.directory(template)
        do {
            try snapshot.checkUsable()
            guard snapshot.status.memory != nil, !machine.spec.startsCold else { return nil }
            var record = try await vm.pool.run { try source.readRecord() }
            try await drivers.checkRestorable(record)
            let (had, has) = (record.spec.networks.count, machine.spec.networks.count)
            guard had == has else { throw CoveyError(.conflict, "the snapshot has \(had) networks, the VM has \(has)") }
            let size = record.spec.memory.bytes + (record.shape?.memoryPadding(under: record.accelerator).bytes ?? 0)
            // A VM that is restored in place has no other VM to share with.
            if !machine.isItsOwnOrigin,
                let memory = try await snapshots.memories.load(
                    template, source, size: ByteCount(size), room: record.room ?? ByteCount(0), driver: record.driver,
                    verify: { _ = try source.read($0) })
            {
                try record.replaceVolumes(withThoseOf: machine)
                return KeptRun(source, record, memory, state: source.devices, template: template)
            }
            var verified = try await vm.pool.run { try source.read($0) }
            if !machine.isItsOwnOrigin { try verified.replaceVolumes(withThoseOf: machine) }
            return KeptRun(source, verified)
        } catch let error as CoveyError where !error.isOutage && error.code != .cancelled {
            // The VM is untouched, so its next start is an ordinary one.
            if machine.isItsOwnOrigin { try await vm.store.updateSpec { $0.origin = nil } }
            throw CoveyError(
                error.code, "cannot restore vm \(machine.metadata.name) from snapshot \(name): \(error.message)",
                remedy: "boot from the snapshot's disk: covey snapshot restore --cold \(name)")
        }
    }
}

extension VirtualMachine {
    /// Whether it is restored from a snapshot of itself.
    var isItsOwnOrigin: Bool { spec.origin?.machine == metadata.id }

    /// The time for writing the memory to a slow disk, and again for syncing it. During a host shutdown, a third of
    /// the grace period is left for a clean stop.
    var saveLimit: Duration {
        let usual = Duration.seconds(30 + (spec.memory.bytes >> 23))
        return spec.hold.map { min(usual, .milliseconds($0.graceMilliseconds / 3)) } ?? usual
    }

    /// The VM with the devices that restored memory expects.
    func withDevices(of record: RunRecord?) -> VirtualMachine {
        guard let record else { return self }
        var machine = self
        machine.spec.cpus = record.spec.cpus
        machine.spec.memory = record.spec.memory
        machine.spec.volumes = record.spec.volumes
        machine.spec.scratch = record.spec.scratch
        machine.status.volumes = record.volumes ?? status.volumes
        machine.status.shape = record.shape ?? status.shape
        machine.spec.accel = record.accelerator
        machine.spec.driver = record.driver
        if record.accelerator == .kvm { machine.spec.nested = record.hidesNesting != true }
        return machine
    }
}

extension NetworkAttachment {
    fileprivate var guestView: [String?] {
        [networkID?.description, mac?.description, address?.description, address6?.description]
    }
}
