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
    /// Whether it waits a moment for the next copy. Docker's clients send one file after the other.
    let lingers: Bool
    fileprivate let vmm: any RunningVMM
    fileprivate let undo: UndoList
}

/// Boots and removes copy guests.
struct CopyGuestLauncher: Sendable {
    private let node: NodeContext
    private let machines: NodeMachines
    private let artifacts: LocalArtifacts
    private let volumes: VolumeDisks
    private let disks: any MachineDiskStore
    private let rootDisks: RootDiskProvider
    private let drivers: Drivers
    private let guests: any GuestConnector
    private let seating: KernelSeating
    private let shares: ShareServers
    private let supervisor: any ProcessSupervisor
    private let generation = CopyGuest.generation

    init(
        _ node: NodeContext, machines: NodeMachines, artifacts: LocalArtifacts, volumes: VolumeDisks,
        disks: RootDiskProvider, drivers: Drivers, guests: any GuestConnector,
        seating: KernelSeating, shares: ShareServers
    ) {
        self.node = node
        self.machines = machines
        self.artifacts = artifacts
        self.volumes = volumes
        self.disks = disks.disks
        rootDisks = disks
        self.drivers = drivers
        self.guests = guests
        self.seating = seating
        self.shares = shares
        supervisor = shares.supervisor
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
            if guest.vmm is MemberVMM {
                try await guest.session.flush(within: .seconds(120))
            } else {
                try await powerOff(guest.session, guest.vmm.handle, within: .seconds(120))
            }
        } catch {
            await run(guest.undo)
            throw error
        }
        await run(guest.undo)
    }

    private func boot(_ id: MachineID, _ undo: UndoList) async throws -> CopyGuest? {
        // Before the lease, whose end would wake the worker and with it the caller.
        let seen = try await machines.get(id)
        guard try seen.allowsCopyGuest(), let artifacts = try await artifacts.forBoot(of: seen) else { return nil }
        let deadline = node.clock.uptime() + node.settings.copyWaitLimit
        while node.clock.uptime() < deadline {
            // Compose fills the containers of one volume at the same time.
            func isFree() -> Bool {
                seen.spec.kernelSharing == nil
                    || !seen.spec.declaredVolumes.contains {
                        $0.volumeID.map { [mount = $0] in node.leases.allows(mount.copyActivity, on: .volume($0)) }
                            == false
                    }
            }
            var guest: CopyGuest?
            if isFree() {
                let hasTried = try await seating.withSeat(for: seen, isCopyGuest: true) { seat in
                    guard isFree() else { return false }
                    guest = try await boot(seen, artifacts, seat.kernel == nil ? KernelSeat() : seat, undo)
                    return true
                }
                if hasTried == true { return guest }
            }
            try await node.clock.sleep(.milliseconds(200))
        }
        throw CoveyError(
            .conflict, "a volume of vm \(seen.metadata.name) is busy", remedy: "try again", retryable: true)
    }

    private func boot(_ seen: VirtualMachine, _ artifacts: BootArtifacts, _ seat: KernelSeat, _ undo: UndoList)
        async throws -> CopyGuest?
    {
        let id = seen.metadata.id
        guard let reserved = try await reserve(seen, undo) else { return nil }
        let (machine, covers) = try await withReachableMounts(reserved)
        if machine.status.replica != nil || machine.status.backup?.generation != nil {
            try await machines.writer(id).updateStatus { status in
                status.replica?.outdated = true
                status.backup?.generation = nil
            }
        }
        try await removeVMM(of: id)
        undo.add { try await disks.release(at: node.layout.disk(id)) }
        let selected = await drivers.selecting(for: machine.spec, kernel: artifacts.kernel)
        let driver = try drivers.named(seat.kernel?.record.handle.driver ?? selected.driver)
        let (plans, mounts) = try await provision(machine, artifacts, driver.name, seat)
        let folder = node.layout.runFolder(id, generation)
        var plan = LaunchPlan(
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
        let layout = try await shares.layout(of: machine, run: generation, seat: seat)
        try await shares.start(layout, for: &plan, seat: seat)
        if plan.shares.count > driver.slots(with: artifacts.kernel) {
            plan.slots = driver.slots(with: artifacts.kernel)
        }
        let vmm: any RunningVMM =
            if let kernel = seat.kernel {
                try await kernel.join(plan, spec: MachineSpec(image: "", memory: CopyGuest.memory), shares: layout)
            } else { try await driver.launch(plan) }
        undo.add { await vmm.detach() }
        try await node.pool.run { try HandleFile.write(vmm.handle, to: path) }
        try await vmm.resume()
        let session = try await guests.connect(to: vmm.handle.guestSocket, deadline: node.settings.readyLimit)
        undo.add { await session.close() }
        if let problem = session.hello.problem { throw problem }
        var runtime = RuntimeOptions()
        runtime.tmpfs = covers.map { TmpfsMount(path: $0, options: ["ro"]) }
        try await session.configure(
            GuestConfiguration(
                clock: node.clock.now(), purpose: .idle, image: artifacts.configuration,
                mounts: mounts + layout.guestMounts,
                runtime: runtime.unlessDefault))
        return CopyGuest(session: session, lingers: machine.spec.kernelSharing != nil, vmm: vmm, undo: undo)
    }

    /// The VM with the volumes and shares that its guest can mount, and the paths of the other volumes. Those are covered,
    /// so that a write fails instead of being hidden at the next start.
    private func withReachableMounts(_ original: VirtualMachine) async throws -> (VirtualMachine, covers: [String]) {
        var machine = original
        var covers: [String] = []
        for mount in original.spec.unclaimedVolumes {
            if try await isReachable(mount, for: original) {
                machine.spec.volumes.append(mount)
            } else {
                covers.append(mount.path)
            }
        }
        machine.spec.shares = []
        for share in original.spec.shares where await shares.server.inspect(share, reading: nil) != nil {
            machine.spec.shares.append(share)
        }
        return (machine, covers)
    }

    /// The seat has accounted for the VMs that can share a kernel with this one.
    private func isReachable(_ mount: VolumeMount, for machine: VirtualMachine) async throws -> Bool {
        let volume = try await volumes.volume(mount)
        for user in volume.spec.attachments {
            guard let other = try await ifFound({ try await machines.get(user.machine) }) else { continue }
            let isHeld = other.status.mayUse(volume.metadata.id) || other.spec.isHighlyAvailable
            if isHeld, !machine.spec.mayShareKernel(with: other.spec) { return false }
        }
        return volume.status.node ?? node.id == node.id
    }

    /// Reserves the root disk and the volumes, and then reads the VM again: a concurrent start, snapshot or detach either
    /// shows in that record or sees the reservation. Returns nil if it shows.
    private func reserve(_ seen: VirtualMachine, _ undo: UndoList) async throws
        -> VirtualMachine?
    {
        func acquire(_ disk: DiskLeases.Disk, named name: String, for activity: Activity) async throws {
            let lease: DiskLeases.Lease
            do { lease = try node.leases.acquire([disk], for: activity) } catch { throw error.refusal(name) }
            undo.add { lease.release() }
            await lease.takeOver()
        }
        let id = seen.metadata.id
        try await acquire(.root(id), named: seen.metadata.name, for: .fileCopy)
        for mount in seen.spec.declaredVolumes where !mount.leaving {
            guard let volume = mount.volumeID else { continue }
            try await acquire(.volume(volume), named: mount.volume, for: mount.copyActivity)
        }
        let machine = try await machines.get(id)
        return try machine.allowsCopyGuest() && Set(machine.spec.declaredVolumes) == Set(seen.spec.declaredVolumes)
            ? machine : nil
    }

    private func provision(
        _ machine: VirtualMachine, _ artifacts: BootArtifacts, _ driver: DriverName, _ seat: KernelSeat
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
            plans.append(try await volumes.disk(of: volume, seat.opening(mount), slot: nil))
            attached.append(volume.metadata.id)
        }
        let mounts = try await volumes.guestMounts(of: machine, attached: attached, RunMounts(seat))
        return (plans, mounts)
    }

    private func powerOff(
        _ session: any GuestSession, _ handle: MachineHandle, within limit: Duration
    ) async throws {
        try await withWorkDeadline(limit, "unmounting the disks of the stopped VM") {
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
            if try await shares.kernels.leave(handle) { break }
            let driver = try drivers.named(handle.driver)
            try await withWorkDeadline(.seconds(20), "removing the VMM") { try await driver.destroy(handle) }
        }
        try await shares.stop(id, generation)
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
                        handle.process.pid != 0, handle.hasJoined != true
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

extension VolumeMount {
    /// What a copy guest does with the volume.
    fileprivate var copyActivity: Activity { readOnly ? .idleCopy : .fileCopy }
}
