internal import CoveyGuestProtocol
internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

extension MachineWorker {
    /// Begins a run: image, kernel, disk, intent, launch with stopped CPUs, handle, guest let go; each with its undo.
    ///
    /// Returns false where it has to wait for an image or a kernel.
    func start(_ machine: VirtualMachine, _ reason: StartReason) async throws -> Bool {
        let stages = Stopwatch(host.clock.uptime)
        let undo = UndoList()
        // Whether kept memory is this VMM's, or may be: then nothing else has it.
        var isHandedOver = false
        do {
            // A start that goes on with kept memory is of a machine with the devices that it had then.
            let kept = try await keptRun(machine)
            guard let artifacts = try await artifacts(machine), try await volumesReady(kept.over(machine)) else {
                return false
            }
            stages.lap("image")
            try host.faults.reach("start.image")
            if kept == nil || machine.beginsAsCopy { try await channels.beginRun(id) }
            try await beginStart(machine, reason)
            if host.loans.isLent(id) { return false }
            try await CopyGuest.removeVMM(of: id, on: host)
            try await preflight(machine, artifacts)
            let (disk, layers) = try await prepareDisk(machine, artifacts.image, kept)
            let hostKey = try await storedHostKey()
            stages.lap("disk")
            try host.faults.reach("start.disk")

            let driver = try host.driver(machine.spec.driver)
            let slots = artifacts.kernel.takesPluggedDisks ? (driver as? any PluggingVMMDriver)?.mostSlots ?? 0 : 0
            let (wanted, intent) = try await host.repositories.runs.begin(
                id, slots: slots, keeping: kept?.record.devices)
            let begun = kept.over(wanted)
            let generation = intent.generation
            undo.add { [host, id] in
                try await host.repositories.runs.finish(host.node, id, generation: generation)
                try await host.repositories.runs.forget(host.node, id, generation: generation)
            }
            try host.faults.reach("start.intent")
            let further = try await furtherDisks(begun)
            try host.faults.reach("start.volumes")
            let interfaces = try await networks.carry(begun, isStranger: kept != nil && machine.mayBeStranger)
            undo.add { [networks, id] in await networks.release(id) }
            if !interfaces.isEmpty { stages.lap("network") }
            try host.faults.reach("start.network")
            var plan = try await plan(begun, artifacts, disk, further, interfaces, generation, driver)
            if let kept { (plan.disks[1].path, plan.state) = try await place(kept) }
            let runFolder = plan.runFolder
            undo.add { [host] in try await host.pool.run { try removeTree(runFolder) } }
            try await host.pool.run { [host, id] in
                try makeFolder(runFolder)
                try makeFolder(host.layout.logs(id))
            }
            try host.faults.reach("start.folders")
            if !begun.spec.shares.isEmpty {
                undo.add { [weak self] in try await self?.endShares(generation) }
                plan.shares = try await serveShares(begun, generation, in: runFolder)
                stages.lap("shares")
            }
            try host.faults.reach("start.shares")
            let vmm = try await launch(plan, driver)
            undo.add { try await driver.destroy(vmm.handle) }
            try host.faults.reach("start.launched")
            try await host.pool.run { [host, id] in try HandleFile.write(vmm.handle, to: host.layout.handle(id)) }
            undo.add { [host, id] in try await host.pool.run { try removeFile(host.layout.handle(id)) } }
            try await record(begun, plan, vmm.handle, over: kept?.template)
            try host.faults.reach("start.handle")
            stages.lap("vmm")
            isHandedOver = kept != nil
            _ = try await host.repositories.runs.markRunning(id, generation: generation) {
                [laps = stages.laps, accel = plan.accelerator] status in
                try status.move(to: .starting)
                status.pid = vmm.handle.process.pid
                status.driver = driver.name
                status.accel = accel
                status.diskLayers = layers
                status.timeline = laps
                if status.sshHostKey == nil || hostKey.isNew { status.sshHostKey = hostKey.publicLine }
                // From here on the disks go their own way.
                status.goOn(machine, boots: kept == nil)
            }
            try host.faults.reach("start.recorded")
            try await dropKept()
            attach(vmm, generation: generation)
            run?.memory = kept?.template == nil ? nil : kept?.memory
            undo.add { [weak self] in await self?.detachRun() }
            if begun.spec.waitsInPool {
                note(paused: true)
            } else {
                let resumedAt = host.clock.uptime()
                try await vmm.resume()
                run?.resumedAt = resumedAt
            }
            undo.clear()
            try host.faults.reach("start.resumed")
        } catch let fault as FaultInjected {
            throw fault
        } catch is CancellationError where Task.isCancelled {
            // The next daemon finds what there is, as after a death.
            throw CancellationError()
        } catch let error where isHandedOver {
            // It is found in the way that a new daemon would find it, and let go then.
            undo.clear()
            await run?.vmm.detach()
            await detachRun()
            throw CoveyError.wrapping(error)
        } catch {
            let left = await undo.run()
            for failure in left { logger.error("undo failed", metadata: ["error": "\(failure)"]) }
            let problem = CoveyError.wrapping(error)
            if retries(problem, unsettled: !left.isEmpty) { return false }
            return try await startFailed(machine, problem)
        }
        startTries = 0
        try await host.repositories.machines.updateStatus(id) {
            [now = host.clock.now(), isPaused = run?.paused] status in
            try status.move(to: .running)
            if isPaused == true { try status.move(to: .paused) }
            status.startedAt = now
            status.conditions.set(
                Condition(
                    type: "Ready", state: .no, reason: "Booting", message: "the guest agent has not answered yet",
                    since: now))
        }
        wake(after: host.settings.readyLimit)
        return true
    }

    /// Whether a start that failed is tried again: what failed may have been the guard or the store going away for a
    /// moment, or a host too busy to be in time, as one that has just booted is; which is no fault of the machine's.
    private func retries(_ problem: CoveyError, unsettled: Bool) -> Bool {
        let isUnknown = problem.code == .outcomeUnknown || unsettled
        let isPassing = isUnknown || problem.code == .unavailable || problem.code == .deadline
        guard isPassing, startTries < MachineWorker.mostStartTries else {
            startTries = 0
            return false
        }
        startTries += 1
        // What may be there still is found in the way that a new daemon would find it.
        if isUnknown { recovered = false }
        logger.warning("start put off", metadata: ["error": "\(problem)", "try": "\(startTries)"])
        wake(after: .milliseconds(100 << (startTries * 2 - 2)))
        return true
    }

    /// So often a start is tried again, with nine seconds of pauses.
    private static let mostStartTries = 4

    /// Drops what was attached without ending it, for an undo.
    func detachRun() async {
        await run?.release()
        run = nil
        link = nil
    }

    /// Holds a VMM and listens to it and to its guest.
    func attach(_ vmm: any RunningVMM, generation: Int64) {
        let mailbox = mailbox
        let events = Task {
            for await event in vmm.events { mailbox.post(.vmm(generation, event)) }
        }
        let link = GuestLink(connector: host.guests, socket: vmm.handle.guestSocket, clock: host.clock)
        let linked = Task { await link.run(generation: generation, mailbox: mailbox) }
        self.link = link
        run = ActiveRun(
            generation: generation, vmm: vmm, events: events, link: linked, attachedAt: host.clock.uptime())
        run?.shares = watchShares(vmm.handle)
    }

    struct Artifacts {
        var image: StoredImage
        var kernel: StoredKernel
        var configuration: ImageConfiguration
    }

    /// Image and kernel on this node; nil while they are being made, which brings a letter when it is over.
    func artifacts(_ machine: VirtualMachine) async throws -> Artifacts? {
        guard let imageID = machine.spec.imageID, let kernelID = machine.spec.kernelID else {
            throw CoveyError(.internalError, "vm \(machine.metadata.name) names no image or kernel by id")
        }
        let image = try await host.repositories.images.get(imageID)
        let kernel = try await host.repositories.kernels.get(kernelID)
        for (state, error, reference) in [
            (image.status.state, image.status.lastError, ResourceReference("image", image.metadata.name)),
            (kernel.status.state, kernel.status.lastError, ResourceReference("kernel", kernel.metadata.name)),
        ] {
            switch state {
            case .ready: continue
            case .pending, .building: return nil
            case .failed:
                throw CoveyError(
                    .failure, "\(reference) could not be made", remedy: error?.remedy, resource: reference,
                    cause: error)
            case .deleting: throw CoveyError(.conflict, "\(reference) is being deleted", resource: reference)
            }
        }
        // Both are asked for before either is waited for.
        let (storedImage, storedKernel) = (try await host.local(image), try await host.local(kernel))
        guard let storedImage, let storedKernel else { return nil }
        return Artifacts(image: storedImage, kernel: storedKernel, configuration: image.status.configuration)
    }

    /// What would fail late fails now, with nothing made.
    private func preflight(_ machine: VirtualMachine, _ artifacts: Artifacts) async throws {
        let driver = try host.driver(machine.spec.driver)
        _ = try await driver.accelerator(wantedAccelerator(machine))
        let kernel = artifacts.kernel
        let needs = StartNeeds(
            folder: host.layout.machines, files: [kernel.elf, kernel.initramfs, kernel.tools, artifacts.image.path],
            hasInterfaces: !machine.spec.networks.isEmpty)
        try await host.pool.run { [host] in try host.preflight(needs) }
    }

    func wantedAccelerator(_ machine: VirtualMachine) -> Accelerator {
        machine.spec.accel == .auto ? host.settings.accelerator : machine.spec.accel
    }

    private func beginStart(_ machine: VirtualMachine, _ reason: StartReason) async throws {
        try await host.repositories.machines.updateStatus(id) { [boot = host.bootID] status in
            if status.phase == .pending { try status.move(to: .scheduled) }
            if !boot.isEmpty { status.bootID = boot }
            if status.phase == .starting { status.phase = .unknown }
            try status.move(to: .preparing)
            switch reason {
            case .requested, .boot: status.restarts = 0
            case .policy: status.restarts += 1
            case .reboot, .interrupted, .kept: break
            }
            status.observedStart = machine.spec.startRequest
            status.observedRestart = machine.spec.restartRequest
            status.observedGeneration = machine.metadata.generation
            status.lastEnd = nil
            status.lastError = nil
            status.exitCode = nil
            status.endedAt = nil
            status.timeline = []
            status.conditions.clear("GuestReachable")
            status.conditions.clear("Handle")
            status.conditions.clear("RestartNeeded")
            status.conditions.clear(Condition.volumeKept)
            status.conditions.clear(Condition.shares)
            status.conditions.clear("Idle")
            status.conditions.clear(Condition.outOfMemory)
            status.conditions.clear("Healthy")
        }
    }

    /// Returns the disk, and on how many layers it stands.
    private func prepareDisk(
        _ machine: VirtualMachine, _ image: StoredImage, _ kept: KeptRun?
    ) async throws -> (RootDisk, Int?) {
        try await host.pool.run { [host, id] in try makeFolder(host.layout.folder(id)) }
        if machine.beginsAsCopy, let origin = machine.spec.origin {
            try await shareDisk(of: origin.template, over: image)
        }
        // Whoever copies the disk has ended, or sees that the machine starts.
        let layers = try await shortenDisk()
        // Memory that is gone on with knows the disk as it is.
        let size = kept == nil ? machine.spec.disk : nil
        let driver = try host.driver(machine.spec.driver).name
        return (try await host.disks.provision(at: host.layout.disk(id), over: image, size: size, for: driver), layers)
    }

    private func plan(
        _ machine: VirtualMachine, _ artifacts: Artifacts, _ disk: RootDisk, _ further: [DiskPlan],
        _ interfaces: [InterfacePlan], _ generation: Int64, _ driver: any VMMDriver
    ) async throws -> LaunchPlan {
        var plan = LaunchPlan(
            machine: id, name: machine.metadata.name, instance: host.instance, runGeneration: generation,
            accelerator: try await driver.accelerator(wantedAccelerator(machine)), cpus: machine.spec.cpus,
            memory: machine.spec.memory,
            kernel: artifacts.kernel.elf, initramfs: artifacts.kernel.initramfs,
            disks: DiskPlan.system(root: disk, tools: artifacts.kernel.tools) + further,
            diskLimit: machine.spec.diskLimit, interfaces: interfaces,
            runFolder: host.layout.runFolder(id, generation), memoryFile: host.layout.memoryFile(id, generation),
            consoleLog: host.layout.console(id), consoleLimit: host.settings.consoleLimit,
            user: host.user(slot: try await host.repositories.machines.uidSlot(id)),
            slots: machine.status.shape?.slots?.count ?? 0)
        plan.givesMemoryBack = machine.status.shape?.givesMemoryBack ?? false
        return plan
    }

    /// A start that came to nothing: said in the status, and a machine that was just made is taken away again. Returns
    /// whether there is something to look at.
    private func startFailed(_ machine: VirtualMachine, _ error: CoveyError) async throws -> Bool {
        logger.error("start failed", metadata: ["error": "\(error)"])
        let failed = try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            status.observedStart = machine.spec.startRequest
            status.observedRestart = machine.spec.restartRequest
            status.observedGeneration = machine.metadata.generation
            try status.move(to: .failed)
            status.lastEnd = .startFailed
            status.lastError = error
            status.endedAt = now
            status.pid = nil
        }
        if failed.status.suspended?.template != nil {
            // Nobody wanted its end: it goes on, with all that runs in it, once it can.
            wake(after: .seconds(5))
            return false
        }
        try await channels.finishAll(id, code: 125, reason: error)
        try await failCreation(error)
        return true
    }
}

extension StoredKernel {
    /// Whether a guest with it uses disks on PCI Express.
    fileprivate var takesPluggedDisks: Bool {
        drivers?.contains { $0.name == "virtio_pci" && $0.presence != .missing } ?? false
    }
}

/// Measures the stages of a start.
final class Stopwatch {
    private let uptime: @Sendable () -> Duration
    private var last: Duration
    private(set) var laps: [TimelineStage] = []

    init(_ uptime: @escaping @Sendable () -> Duration) {
        self.uptime = uptime
        last = uptime()
    }

    /// Ends a stage; one with the same name goes on.
    func lap(_ stage: String) {
        let now = uptime()
        laps.append(TimelineStage(stage: stage, milliseconds: (now - last).wholeMilliseconds))
        last = now
    }
}

extension MachineStatus {
    /// What was kept is the run's own from now on; a copy has still to be told who it is.
    mutating func goOn(_ machine: VirtualMachine, boots: Bool) {
        if machine.beginsAsCopy, let template = machine.spec.origin?.template {
            (beganWith, lastSnapshot) = (template, template.snapshot)
            // One that goes on is always told, since what it runs knows a later host; its own disk says who it is.
            needsIdentity = !(boots && machine.isItsOwnOrigin)
        }
        suspended = nil
    }
}
