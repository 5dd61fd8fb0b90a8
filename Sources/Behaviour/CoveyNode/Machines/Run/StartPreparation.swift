internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM

/// The steps of a start that come before its intent is stored. They need no undo.
final class StartPreparation {
    struct Prepared {
        let artifacts: BootArtifacts
        let driver: any VMMDriver
        let disk: RootDisk
        /// The number of layers below the disk; nil for none.
        let layers: Int?
        let hostKey: HostKey
    }

    private let vm: MachineContext
    private let artifacts: LocalArtifacts
    private let volumes: VolumeDisks
    private let copyGuests: CopyGuests
    private let drivers: Drivers
    private let disks: RootDiskProvider
    private let layers: DiskLayers
    private let merge: MergeJob
    private let restored: RestoredVolumes
    private let revert: VolumeRevert
    private let hostKeys: HostKeys
    private let checkHost: @Sendable (StartNeeds) throws -> Void
    /// The start that is waiting for `covey cp`, and when it fails.
    private var copyWait: (request: Int64, deadline: Duration)?

    init(
        _ vm: MachineContext, artifacts: LocalArtifacts, volumes: VolumeDisks,
        copyGuests: CopyGuests, drivers: Drivers, disks: RootDiskProvider, layers: DiskLayers,
        merge: MergeJob, restored: RestoredVolumes, revert: VolumeRevert, hostKeys: HostKeys,
        checkHost: @escaping @Sendable (StartNeeds) throws -> Void
    ) {
        self.vm = vm
        self.artifacts = artifacts
        self.volumes = volumes
        self.copyGuests = copyGuests
        self.drivers = drivers
        self.disks = disks
        self.layers = layers
        self.merge = merge
        self.restored = restored
        self.revert = revert
        self.hostKeys = hostKeys
        self.checkHost = checkHost
    }

    /// Creates the volumes of a VM that is new from a snapshot. Returns whether that has changed its spec.
    func provideVolumes(for machine: VirtualMachine) async throws -> Bool { try await restored.provide(for: machine) }

    /// Gives a VM that is about to boot the kernel that was chosen for it. Returns whether that has changed its spec.
    func adoptNextKernel(of machine: VirtualMachine) async throws -> Bool {
        // The only copy of the new kernel may be on the node that was lost.
        let isFailover =
            machine.status.move != nil && machine.status.phase == .pending && machine.spec.isHighlyAvailable
        guard machine.spec.nextKernel != nil, !isFailover else { return false }
        try await vm.store.updateSpec { $0.adoptNextKernel() }
        return true
    }

    /// The image and kernel, once they and the volumes are usable. Until then it is nil, and the worker is woken later.
    func awaitInputs(of machine: VirtualMachine) async throws -> BootArtifacts? {
        try await copyGuests.endIfIdle(vm.id)
        guard let artifacts = try await artifacts.forBoot(of: machine) else { return nil }
        switch try await volumes.availability(for: machine) {
        case .ready: return artifacts
        case .building: return nil
        case .busy(let isMountedByCopy):
            if isMountedByCopy || vm.node.leases.isLeased(.root(vm.id), for: .fileCopy) { try waitForCopy(machine) }
            vm.alarms.wake(after: .seconds(1))
            return nil
        }
    }

    /// Checks the host and provisions the root disk; nil while the disk is leased. The phase must be stored first.
    func prepare(_ machine: VirtualMachine, _ artifacts: BootArtifacts, restoring run: RunRecord?, seat: KernelSeat)
        async throws
        -> Prepared?
    {
        if let obstacle = vm.node.leases.obstacle(to: .start, on: .root(vm.id)) {
            if obstacle == .fileCopy { try waitForCopy(machine) }
            return nil
        }
        copyWait = nil
        try await copyGuests.launcher.removeVMM(of: vm.id)
        let driver =
            if let run { try drivers.named(run.driver) } else {
                try await selectDriver(machine, artifacts.kernel, seat)
            }
        _ = try await drivers.accelerator(for: machine, on: driver)
        let (kernel, image) = (artifacts.kernel, artifacts.image)
        // The size of an image that was still being built has not been charged yet.
        if machine.spec.disk == nil, machine.status.runGeneration == 0, image.size > .defaultRootDisk {
            try await vm.store.updateSpec { $0.fitRootDisk(to: image.size) }
        }
        let needs = StartNeeds(
            folder: vm.layout.machines, files: [kernel.elf, kernel.initramfs, kernel.tools, image.path],
            hasInterfaces: !machine.spec.networks.isEmpty)
        try await vm.pool.run { [checkHost] in try checkHost(needs) }
        try await vm.pool.run { [vm] in try makeFolder(vm.layout.folder(vm.id)) }
        try await revert.run(machine, over: image)
        if machine.beginsAsCopy, let origin = machine.spec.origin {
            try await layers.share(origin.template, with: vm.id, over: image)
        }
        try await disks.checkNotLost(of: machine, over: image)
        try await vm.clearCondition(.diskMissing, current: machine)
        var depth = try await merge.shortenDisk()
        // Restored memory knows the disk at its current size.
        let disk = try await disks.provide(
            for: machine, over: image, size: run == nil ? machine.spec.disk : nil, driver: driver.name)
        // Only QEMU opens layers, so the disk has been converted.
        if driver.name != .qemu { depth = nil }
        let hostKey = try await hostKeys.key(of: vm.id)
        return Prepared(artifacts: artifacts, driver: driver, disk: disk, layers: depth, hostKey: hostKey)
    }

    /// The launch plan, without the devices that hooks add.
    func plan(_ machine: VirtualMachine, _ prepared: Prepared, generation: Int64) async throws -> LaunchPlan {
        LaunchPlan(
            machine, on: vm.node, driver: prepared.driver.name, generation: generation,
            accelerator: try await drivers.accelerator(for: machine, on: prepared.driver),
            kernel: prepared.artifacts.kernel, root: prepared.disk, slot: try await vm.store.uidSlot())
    }

    /// The driver for a boot. The choice of `auto` is stored, so that copies and the scheduler know it.
    private func selectDriver(_ machine: VirtualMachine, _ kernel: StoredKernel, _ seat: KernelSeat) async throws
        -> any VMMDriver
    {
        var selected = await drivers.selecting(for: machine.spec, kernel: kernel)
        if seat.hasGroup { selected.selectDriver(hostObstacle: "other containers cannot join a Firecracker VM") }
        if selected.driver != machine.spec.driver {
            try await vm.store.updateSpec { [selected] spec in
                guard spec.driverSelection == machine.spec.driverSelection else { return }
                spec.driver = selected.driver
                spec.driverSelection = selected.driverSelection
            }
        }
        return try drivers.named(seat.kernel?.record.handle.driver ?? selected.driver)
    }

    /// A client decides how long `covey cp` lasts, so the wait has a deadline. Errors: ``ErrorCode/conflict`` after it.
    private func waitForCopy(_ machine: VirtualMachine) throws {
        let (now, limit) = (vm.clock.uptime(), vm.settings.copyWaitLimit)
        let request = machine.spec.startRequest + machine.spec.restartRequest
        if copyWait?.request != request { copyWait = (request, now + limit) }
        if let deadline = copyWait?.deadline, now < deadline { return vm.alarms.wake(by: deadline) }
        copyWait = nil
        let name = machine.metadata.name
        throw CoveyError(
            .conflict, "a disk of vm \(name) is still in use by covey cp after \(limit.text)",
            remedy: "wait for the copy to finish or interrupt it, then run: covey vm start \(name)",
            resource: ResourceReference("vm", name))
    }
}

extension LaunchPlan {
    /// The plan of a run, without the devices that hooks add.
    init(
        _ machine: VirtualMachine, on node: NodeContext, driver: DriverName, generation: Int64,
        accelerator: Accelerator,
        kernel: StoredKernel, root: RootDisk, slot: Int
    ) {
        let (id, layout, shape) = (machine.metadata.id, node.layout, machine.status.shape)
        self.init(
            machine: id, name: machine.metadata.name, instance: node.instance, runGeneration: generation,
            accelerator: accelerator, cpus: machine.spec.cpus, memory: machine.spec.memory, kernel: kernel.elf,
            initramfs: kernel.initramfs, kernelArguments: node.settings.kernelArguments,
            disks: DiskPlan.system(root: root, tools: kernel.tools), diskLimit: machine.spec.diskLimit,
            runFolder: layout.runFolder(id, generation), memoryFile: layout.memoryFile(id, generation),
            consoleLog: layout.console(id), consoleLimit: node.settings.consoleLimit,
            user: node.instance.user(slot: slot), slots: shape?.slots?.count ?? 0)
        nestedVirtualization = machine.spec.nested
        if driver == .qemu { tuning = node.settings.tuning }
        acceptsMembers = machine.spec.kernelSharing != nil && slots > 0
        givesMemoryBack = shape?.givesMemoryBack ?? false
        if let shape { memoryPadding = shape.memoryPadding(under: accelerator) }
    }
}
