internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM

/// Creates and removes what the target of a live migration has on its host before the VM is bound to it.
struct IncomingRun: Sendable {
    let vm: MachineContext
    let copies: IncomingCopies
    let takeovers: Takeovers
    private let runs: Runs
    private let tenants: Tenants
    private let artifacts: LocalArtifacts
    private let drivers: Drivers
    private let disks: any MachineDiskStore
    private let volumes: any VolumeLibrary
    private let volumeDisks: VolumeDisks
    private let diskCopies: DiskCopies
    private let networks: NetworkController
    private let heartbeat: Heartbeat?

    init(_ id: MachineID, services: NodeServices) {
        let host = services.host
        tenants = host.repositories.tenants
        diskCopies = services.diskCopies
        vm = MachineContext(id, node: services.node, store: services.machines.writer(id))
        (copies, takeovers, runs) = (services.incoming, host.repositories.takeovers, host.repositories.runs)
        (artifacts, drivers, disks, volumes) = (services.artifacts, services.drivers, host.disks, host.volumes)
        (volumeDisks, networks, heartbeat) = (services.volumeDisks, services.networks, host.heartbeat)
    }

    var copy: StoredCopy { StoredCopy(path: "\(vm.layout.copies)/\(vm.id)").live }
    private var arrival: Arrival { Arrival(vm: vm, copies: copies, disks: disks, volumes: volumes) }

    /// Installs ``copy``, and launches a VMM that waits for the guest.
    func launch(_ takeover: Takeovers.Takeover) async throws -> (any MigratingVMM, HostKernelChange?) {
        let (layout, id, generation) = (vm.layout, vm.id, takeover.run.generation)
        try await arrival.install(
            copy, MachineMove(of: takeover.machine, at: vm.clock.now(), hasCopy: true, run: generation))
        guard var record = try await vm.pool.run({ try RunRecord.read(layout.runRecord(id)) }),
            let boot = try await artifacts.forBoot(of: takeover.machine)
        else {
            throw CoveyError(.conflict, "the target lacks the VM's run record, image or kernel", remedy: "try again")
        }
        let (machine, driver) = (takeover.machine.withDevices(of: record), try drivers.named(record.driver))
        let root = try await disks.create(at: layout.disk(id), over: boot.image, size: nil)
        var launch = Launch(
            machine: machine, restored: nil, hasForeignAddresses: false, undo: UndoList(),
            stopwatch: Stopwatch(vm.clock.uptime),
            plan: LaunchPlan(
                machine, on: vm.node, driver: record.driver, generation: generation, accelerator: record.accelerator,
                kernel: boot.kernel,
                root: root, slot: takeover.slot))
        (launch.plan.disks[1].path, launch.plan.awaitsMigration) = (layout.tools(id), true)
        launch.plan.room = record.room ?? ByteCount(0)
        launch.plan.tuning = record.tuning ?? DeviceTuning()
        if machine.spec.isHighlyAvailable { try await heartbeat?.fence(.cover(launch.plan.processName)) }
        try await DisksHook(vm: vm, volumes: volumeDisks, copies: ReaderCopies(copies: diskCopies, id: id)).prestart(
            &launch)
        try await NetworkHook(vm, networks: networks).prestart(&launch)
        try await CPULimitHook(tenants: tenants).prestart(&launch)
        try await RunDirectoryHook(vm: vm).prestart(&launch)
        guard let vmm = try await driver.launch(launch.plan) as? any MigratingVMM else {
            throw CoveyError(.unsupported, "the \(driver.name.rawValue) driver cannot migrate live")
        }
        (record.runGeneration, record.tools, record.template) = (generation, layout.tools(id), nil)
        record.vmmVersion = vmm.handle.vmmVersion
        let kernelChange = HostKernelChange(restoring: record, on: vm.settings.hostKernel)
        kernelChange?.log(to: vm.logger)
        record.hostKernel = vm.settings.hostKernel
        try await vm.pool.run { [record] in
            try record.write(to: layout.runRecord(id))
            try HandleFile.write(vmm.handle, to: layout.handle(id))
        }
        return (vmm, kernelChange)
    }

    /// What the VM's status says of the new VMM.
    func describe(
        _ handle: MachineHandle, of machine: VirtualMachine, after kernelChange: HostKernelChange?
    ) -> @Sendable (inout MachineStatus) -> Void {
        let isGuarded = machine.spec.isHighlyAvailable && heartbeat != nil
        return { [node = vm.node] status in
            (status.pid, status.bootID) = (handle.process.pid, node.bootID.isEmpty ? nil : node.bootID)
            if isGuarded { status.conditions.set(.guarded(since: node.clock.now())) }
            status.conditions.clear(.hostKernelChanged)
            if let kernelChange { status.conditions.set(kernelChange.condition(since: node.clock.now())) }
        }
    }

    /// Removes everything, unless the run has got the VM. Idempotent; the caller holds the VM's copy.
    func removeIfAbandoned(_ run: Run) async throws {
        guard try await takeovers.abandon(run, on: vm.node.id) else { return }
        let (layout, id) = (vm.layout, vm.id)
        let handle = MachineHandle(derivedFor: id, run.generation, on: vm.node, driver: .qemu)
        let driver = try drivers.named(handle.driver)
        try await withWorkDeadline(RunCleanup.killLimit, "removing the VMM") { try await driver.destroy(handle) }
        try await heartbeat?.fence(.release(handle.processName))
        await networks.release(id)
        try await vm.pool.run { try removeTree(layout.runFolder(id, run.generation)) }
        if let installed = try await vm.pool.run({ try arrival.volumes(installedForRun: run.generation) }) {
            for volume in installed { try await vm.node.gate.discard(.volume(volume, nil), because: .incomplete) }
            try await vm.node.gate.discard(.machine(id, nil), because: .incomplete)
        }
        try await runs.forget(vm.node.id, id, generation: run.generation)
    }
}
