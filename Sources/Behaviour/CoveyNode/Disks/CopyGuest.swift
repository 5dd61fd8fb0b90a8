internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// A temporary guest that mounts a stopped VM's disks for `covey cp`.
///
/// It runs only the agent, has no network, and is not a run of the VM: it changes neither its phase nor its logs.
struct CopyGuest: Sendable {
    /// The run generation in the names of its host objects. A VM's own runs count from 1.
    static let generation: Int64 = 0
    fileprivate static let memory = ByteCount.mebibytes(256)

    /// The session with its agent.
    let session: any GuestSession
    fileprivate let handle: MachineHandle
    fileprivate let undo: UndoList
}

/// Boots and removes copy guests.
struct CopyGuestLauncher: Sendable {
    private let node: NodeContext
    private let machines: NodeMachines
    private let artifacts: LocalArtifacts
    private let volumes: VolumeDisks
    private let gate: VolumeGate
    private let loans: DiskLoans
    private let disks: any MachineDiskStore
    private let rootDisks: RootDiskProvider
    private let drivers: Drivers
    private let guests: any GuestConnector
    private let supervisor: any ProcessSupervisor
    private let generation = CopyGuest.generation

    init(
        _ node: NodeContext, machines: NodeMachines, artifacts: LocalArtifacts, volumes: VolumeDisks, gate: VolumeGate,
        loans: DiskLoans, disks: RootDiskProvider, drivers: Drivers, guests: any GuestConnector,
        supervisor: any ProcessSupervisor
    ) {
        self.node = node
        self.machines = machines
        self.artifacts = artifacts
        self.volumes = volumes
        self.gate = gate
        self.loans = loans
        self.disks = disks.disks
        rootDisks = disks
        self.drivers = drivers
        self.guests = guests
        self.supervisor = supervisor
    }

    /// Boots a guest. Returns nil if the VM is no longer stopped, or its image or kernel is not ready yet.
    func boot(for id: MachineID) async throws -> CopyGuest? {
        let undo = UndoList()
        do {
            if let guest = try await boot(id, undo) { return guest }
        } catch {
            await run(undo)
            throw error
        }
        await run(undo)
        return nil
    }

    /// Unmounts the disks and removes the guest. Errors: it did not power off, so writes may be lost.
    func shutDown(_ guest: CopyGuest) async throws {
        do {
            try await powerOff(guest.session, guest.handle, within: .seconds(120))
        } catch {
            await run(guest.undo)
            throw error
        }
        await run(guest.undo)
    }

    private func boot(_ id: MachineID, _ undo: UndoList) async throws -> CopyGuest? {
        // Before the loan, whose end would wake the worker and with it the caller.
        let seen = try await machines.get(id)
        guard try seen.allowsCopyGuest(), let artifacts = try await artifacts.forBoot(of: seen),
            let machine = try await reserve(seen, undo)
        else { return nil }
        if machine.status.replica != nil || machine.status.backup?.generation != nil {
            try await machines.writer(id).updateStatus { status in
                status.replica?.outdated = true
                status.backup?.generation = nil
            }
        }
        try await removeVMM(of: id)
        undo.add { try await disks.release(at: node.layout.disk(id)) }
        let driver = try drivers.named(await drivers.selecting(for: machine.spec, kernel: artifacts.kernel).driver)
        let (plans, mounts) = try await provision(machine, artifacts, driver.name)
        let folder = node.layout.runFolder(id, generation)
        let plan = LaunchPlan(
            machine: id, name: machine.metadata.name, instance: node.instance, runGeneration: generation,
            accelerator: try await drivers.accelerator(for: machine, on: driver), cpus: 1,
            memory: min(machine.spec.memory, CopyGuest.memory), kernel: artifacts.kernel.elf,
            initramfs: artifacts.kernel.initramfs, disks: plans, diskLimit: machine.spec.diskLimit, runFolder: folder,
            memoryFile: node.layout.memoryFile(id, generation), consoleLog: "\(folder)/console.log",
            user: node.instance.user(slot: try await machines.writer(id).uidSlot()))
        let path = node.layout.copyGuestHandle(id)
        let intent = MachineHandle(
            plan: plan, driver: driver.name, process: ProcessIdentity(pid: 0, startTime: 0, bootID: ""))
        undo.add { try await removeVMM(of: id) }
        try await node.pool.run {
            try HandleFile.write(intent, to: path)
            try makeFolder(folder)
        }
        let vmm = try await driver.launch(plan)
        undo.add { await vmm.detach() }
        try await node.pool.run { try HandleFile.write(vmm.handle, to: path) }
        try await vmm.resume()
        let session = try await guests.connect(to: vmm.handle.guestSocket, deadline: node.settings.readyLimit)
        undo.add { await session.close() }
        if let problem = session.hello.problem { throw problem }
        try await session.configure(
            GuestConfiguration(clock: node.clock.now(), purpose: .idle, image: artifacts.configuration, mounts: mounts))
        return CopyGuest(session: session, handle: vmm.handle, undo: undo)
    }

    /// Reserves the root disk and the volumes, and then reads the VM again: a concurrent start, snapshot or detach either
    /// shows in that record or sees the reservation. Returns nil if it shows.
    private func reserve(_ seen: VirtualMachine, _ undo: UndoList) async throws
        -> VirtualMachine?
    {
        func busy(_ what: String) -> CoveyError {
            CoveyError(
                .conflict, "\(what) is being copied", remedy: "try again when that has finished", retryable: true)
        }
        let id = seen.metadata.id
        guard await loans.acquireExclusively(id) else { throw busy("the disk of vm \(seen.metadata.name)") }
        undo.add { loans.release(id) }
        for mount in seen.spec.volumes where !mount.leaving {
            guard let volume = mount.volumeID else { continue }
            guard gate.acquire(volume, readOnly: mount.readOnly) else {
                throw busy("volume \(mount.volume)")
            }
            undo.add { gate.release(volume, readOnly: mount.readOnly) }
        }
        let machine = try await machines.get(id)
        return try machine.allowsCopyGuest() && machine.spec.volumes == seen.spec.volumes ? machine : nil
    }

    private func provision(
        _ machine: VirtualMachine, _ artifacts: BootArtifacts, _ driver: DriverName
    ) async throws -> ([DiskPlan], [GuestMount]) {
        let id = machine.metadata.id
        try await node.pool.run { try makeFolder(node.layout.folder(id)) }
        try await disks.checkNotLost(of: machine, at: node.layout.disk(id), over: artifacts.image)
        let root = try await rootDisks.provide(
            for: machine, over: artifacts.image, size: machine.spec.disk, driver: driver)
        var plans = DiskPlan.system(root: root, tools: artifacts.kernel.tools)
        if let scratch = try await volumes.scratchDisk(of: machine) { plans.append(scratch) }
        var attached: [VolumeID] = []
        for mount in machine.spec.volumes where !mount.leaving {
            let volume = try await volumes.volume(mount)
            plans.append(try await volumes.disk(of: volume, mount, slot: nil))
            attached.append(volume.metadata.id)
        }
        let mounts = try await volumes.guestMounts(of: machine, attached: attached)
        return (plans, mounts)
    }

    private func powerOff(
        _ session: any GuestSession, _ handle: MachineHandle, within limit: Duration
    ) async throws {
        try await withDeadline(limit, "unmounting the disks of the stopped VM") {
            try await session.shutdown(.powerOff, grace: .seconds(2))
            guard case .known(.exited(0)) = try await supervisor.waitForExit(handle.processName) else {
                throw CoveyError(
                    .failure, "the VMM exited before the disks were unmounted", remedy: "copy the files again")
            }
        }
    }

    private func run(_ undo: UndoList) async {
        for failure in await undo.run() { node.logger.error("undo failed", metadata: ["error": "\(failure)"]) }
    }

    /// Kills a VM's copy guest and removes its files, if there is one.
    func removeVMM(of id: MachineID) async throws {
        let path = node.layout.copyGuestHandle(id)
        switch try await node.pool.run({ _ in HandleFile.read(path) }) {
        case .none: return
        case .unreadable:
            let name = "vm-\(id)-\(generation)"
            try await supervisor.kill(name)
            try await supervisor.forget(name)
        case .handle(let handle):
            let driver = try drivers.named(handle.driver)
            try await withDeadline(.seconds(20), "removing the VMM") { try await driver.destroy(handle) }
        }
        try await disks.release(at: node.layout.disk(id))
        try await node.pool.run {
            try removeTree(node.layout.runFolder(id, generation))
            try removeFile(path)
        }
    }

    /// Shuts down the guests that a killed daemon left. Call it before any VM can start: they have volumes mounted.
    func removeOrphans() async throws {
        let orphans = try await node.pool.run { [layout = node.layout] in
            try listFolder(layout.machines).compactMap { MachineID($0) }.filter {
                fileExists(layout.copyGuestHandle($0))
            }
        }
        await withDiscardingTaskGroup { group in
            for id in orphans {
                let steps = UndoList()
                steps.add { try await removeVMM(of: id) }
                steps.add {
                    let path = node.layout.copyGuestHandle(id)
                    guard case .handle(let handle) = try await node.pool.run({ _ in HandleFile.read(path) }),
                        handle.process.pid != 0
                    else { return }
                    let session = try await guests.connect(to: handle.guestSocket, deadline: .seconds(10))
                    try await powerOff(session, handle, within: .seconds(20))
                    await session.close()
                }
                group.addTask { await run(steps) }
            }
        }
    }
}
