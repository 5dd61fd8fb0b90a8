internal import CoveyGuestProtocol
internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// A temporary guest that mounts a stopped VM's disks for `covey cp`.
///
/// It runs only the agent, has no network, and is not a run of the VM: it writes neither to the store nor to the logs.
struct CopyGuest: Sendable {
    /// The run generation in the names of its host objects. A VM's own runs count from 1.
    static let generation: Int64 = 0
    private static let memory = ByteCount.mebibytes(256)

    /// The session with its agent.
    let session: any GuestSession
    private let handle: MachineHandle
    private let host: MachineHost
    private let undo: UndoList

    /// Boots a guest. Returns nil if the VM is no longer stopped, or its image or kernel is not ready yet.
    static func boot(for worker: MachineWorker) async throws -> CopyGuest? {
        let undo = UndoList()
        do {
            if let guest = try await boot(worker, undo) { return guest }
        } catch {
            await run(undo, worker.host)
            throw error
        }
        await run(undo, worker.host)
        return nil
    }

    /// Unmounts the disks and removes the guest. Errors: it did not power off, so writes may be lost.
    func shutDown() async throws {
        do {
            try await CopyGuest.powerOff(session, handle, host, within: .seconds(120))
        } catch {
            await CopyGuest.run(undo, host)
            throw error
        }
        await CopyGuest.run(undo, host)
    }

    private static func boot(_ worker: MachineWorker, _ undo: UndoList) async throws -> CopyGuest? {
        let (host, id) = (worker.host, worker.id)
        // Before the loan, whose end would wake the worker and with it the caller.
        let seen = try await host.repositories.machines.get(id)
        guard try seen.allowsCopyGuest(), let artifacts = try await worker.artifacts(seen),
            let machine = try await reserve(seen, host, undo)
        else { return nil }
        try await removeVMM(of: id, on: host)
        undo.add { try await host.disks.release(at: host.layout.disk(id)) }
        let driver = try host.driver(machine.spec.driver)
        let (disks, mounts) = try await disks(of: machine, artifacts, driver.name, worker)
        let folder = host.layout.runFolder(id, generation)
        let plan = LaunchPlan(
            machine: id, name: machine.metadata.name, instance: host.instance, runGeneration: generation,
            accelerator: try await driver.accelerator(worker.wantedAccelerator(machine)), cpus: 1,
            memory: min(machine.spec.memory, memory), kernel: artifacts.kernel.elf,
            initramfs: artifacts.kernel.initramfs, disks: disks, diskLimit: machine.spec.diskLimit, runFolder: folder,
            memoryFile: host.layout.memoryFile(id, generation), consoleLog: "\(folder)/console.log",
            user: host.user(slot: try await host.repositories.machines.uidSlot(id)))
        let path = host.layout.copyGuestHandle(id)
        let intent = MachineHandle(
            plan: plan, driver: driver.name, process: ProcessIdentity(pid: 0, startTime: 0, bootID: ""))
        undo.add { try await removeVMM(of: id, on: host) }
        try await host.pool.run {
            try HandleFile.write(intent, to: path)
            try makeFolder(folder)
        }
        let vmm = try await driver.launch(plan)
        undo.add { await vmm.detach() }
        try await host.pool.run { try HandleFile.write(vmm.handle, to: path) }
        try await vmm.resume()
        let session = try await host.guests.connect(to: vmm.handle.guestSocket, deadline: host.settings.readyLimit)
        undo.add { await session.close() }
        if let problem = session.hello.problem { throw problem }
        try await session.configure(
            GuestConfiguration(clock: host.clock.now(), purpose: .idle, image: artifacts.configuration, mounts: mounts))
        return CopyGuest(session: session, handle: vmm.handle, host: host, undo: undo)
    }

    /// Reserves the root disk and the volumes, and then reads the VM again: a concurrent start, snapshot or detach either
    /// shows in that record or sees the reservation. Returns nil if it shows.
    private static func reserve(_ seen: VirtualMachine, _ host: MachineHost, _ undo: UndoList) async throws
        -> VirtualMachine?
    {
        func busy(_ what: String) -> CoveyError {
            CoveyError(
                .conflict, "\(what) is being copied", remedy: "try again when that has finished", retryable: true)
        }
        let id = seen.metadata.id
        guard host.loans.acquireExclusively(id) else { throw busy("the disk of vm \(seen.metadata.name)") }
        undo.add { host.loans.release(id) }
        for mount in seen.spec.volumes where !mount.leaving {
            guard let volume = mount.volumeID else { continue }
            guard host.volumeGate.acquire(volume, readOnly: mount.readOnly) else {
                throw busy("volume \(mount.volume)")
            }
            undo.add { host.volumeGate.release(volume, readOnly: mount.readOnly) }
        }
        let machine = try await host.repositories.machines.get(id)
        return try machine.allowsCopyGuest() && machine.spec.volumes == seen.spec.volumes ? machine : nil
    }

    private static func disks(
        of machine: VirtualMachine, _ artifacts: MachineWorker.Artifacts, _ driver: DriverName, _ worker: MachineWorker
    ) async throws -> ([DiskPlan], [GuestMount]) {
        let (host, id) = (worker.host, worker.id)
        try await host.pool.run { try makeFolder(host.layout.folder(id)) }
        let root = try await host.disks.provision(
            at: host.layout.disk(id), over: artifacts.image, size: machine.spec.disk, for: driver)
        var disks = DiskPlan.system(root: root, tools: artifacts.kernel.tools)
        if let scratch = try await worker.scratchDisk(machine) { disks.append(scratch) }
        var mounted = machine
        mounted.spec.shares = []
        mounted.status.volumes = []
        for mount in machine.spec.volumes where !mount.leaving {
            let volume = try await worker.volume(mount)
            disks.append(try await worker.disk(of: volume, mount, slot: nil))
            mounted.status.volumes.append(volume.metadata.id)
        }
        return (disks, try await worker.guestMounts(mounted, .mounts))
    }

    private static func powerOff(
        _ session: any GuestSession, _ handle: MachineHandle, _ host: MachineHost, within limit: Duration
    ) async throws {
        try await withDeadline(limit, "unmounting the disks of the stopped VM") {
            try await session.shutdown(.powerOff, grace: .seconds(2))
            guard case .known(.exited(0)) = try await host.supervisor.waitForExit(handle.processName) else {
                throw CoveyError(
                    .failure, "the VMM exited before the disks were unmounted", remedy: "copy the files again")
            }
        }
    }

    private static func run(_ undo: UndoList, _ host: MachineHost) async {
        for failure in await undo.run() { host.logger.error("undo failed", metadata: ["error": "\(failure)"]) }
    }

    /// Kills a VM's copy guest and removes its files, if there is one.
    static func removeVMM(of id: MachineID, on host: MachineHost) async throws {
        let path = host.layout.copyGuestHandle(id)
        switch try await host.pool.run({ _ in HandleFile.read(path) }) {
        case .none: return
        case .unreadable:
            let name = "vm-\(id)-\(generation)"
            try await host.supervisor.kill(name)
            try await host.supervisor.forget(name)
        case .handle(let handle):
            let driver = try host.driver(handle.driver)
            try await withDeadline(.seconds(20), "removing the VMM") { try await driver.destroy(handle) }
        }
        try await host.disks.release(at: host.layout.disk(id))
        try await host.pool.run {
            try removeTree(host.layout.runFolder(id, generation))
            try removeFile(path)
        }
    }

    /// Shuts down the guests that a killed daemon left. Call it before any VM can start: they have volumes mounted.
    static func removeOrphans(on host: MachineHost) async throws {
        let orphans = try await host.pool.run { [layout = host.layout] in
            try listFolder(layout.machines).compactMap { MachineID($0) }.filter {
                fileExists(layout.copyGuestHandle($0))
            }
        }
        await withDiscardingTaskGroup { group in
            for id in orphans {
                let steps = UndoList()
                steps.add { try await removeVMM(of: id, on: host) }
                steps.add {
                    let path = host.layout.copyGuestHandle(id)
                    guard case .handle(let handle) = try await host.pool.run({ _ in HandleFile.read(path) }),
                        handle.process.pid != 0
                    else { return }
                    let session = try await host.guests.connect(to: handle.guestSocket, deadline: .seconds(10))
                    try await powerOff(session, handle, host, within: .seconds(20))
                    await session.close()
                }
                group.addTask { await run(steps, host) }
            }
        }
    }
}
