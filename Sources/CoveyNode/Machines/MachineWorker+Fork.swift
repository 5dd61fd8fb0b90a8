internal import CoveyGuestProtocol
internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// Copies of a machine that runs. Its memory and its disk become what nobody writes to any more, and the machine itself
/// goes on from there as its copies do: as its next run.
extension MachineWorker {
    /// Keeps the memory for a fork; a letter says how it went. One that cannot is said, and the machine goes on. Returns
    /// whether there is something to look at.
    func fork(_ machine: VirtualMachine) async throws -> Bool {
        guard let active = run, active.saving == nil, let request = machine.pendingFork else { return false }
        guard let session = active.session, active.serving else {
            let left = host.settings.readyLimit - (host.clock.uptime() - active.begunAt)
            if left > .zero {
                wake(after: left)
                return false
            }
            let why = CoveyError(
                .deadline, "the guest agent did not answer, and a copy could not be told who it is",
                remedy: "covey logs --console shows how far the machine came")
            return try await refuseFork(request, why)
        }
        let (vmm, record): (any TemplateVMM, RunRecord)
        do {
            (vmm, record) = try await forkable(machine, active, session, request)
        } catch is CancellationError {
            throw CancellationError()
        } catch {
            return try await refuseFork(request, CoveyError.wrapping(error))
        }
        let (link, generation, template) = (link, active.generation, request.template)
        let (host, mailbox, logger) = (host, mailbox, logger)
        let (kept, whole) = (host.kept(template), KeptMemory(folder: host.layout.suspended(id)))
        let limit = Self.limit(machine)
        if machine.spec.startsCold {
            // This run has booted; the one that follows the fork goes on.
            _ = try await host.repositories.machines.updateSpec(id) { spec in
                if spec.restartRequest == machine.spec.restartRequest { spec.startsCold = false }
            }
        }
        run?.notSaved = nil
        run?.saving = Task {
            do {
                let stopped = Mutex(host.clock.now())
                let file = try await host.pool.run { try kept.begin() }
                let calm = { @Sendable in
                    stopped.withLock { $0 = host.clock.now() }
                    // Once the guest has begun it takes two seconds at most; one that gets little time begins late.
                    try await withDeadline(.seconds(20), "holding the programs") { try await session.hold() }
                    link?.pause(true)
                    session.listen(false)
                    try host.faults.reach("fork.begun")
                }
                var (record, size) = (record, ByteCount(0))
                let memory: SharedDescriptor?
                if request.isSnapshot {
                    try await calm()
                    // It is to outlive its host's boot, which memory does not. The machine stands still meanwhile.
                    let state = try await host.pool.run { try whole.begin() }
                    memory = try await vmm.save(to: state, devices: file, within: limit)
                    size = try await host.finish(whole, state, record, isHurried: true, within: limit)
                    record.ownsMemory = true
                } else {
                    memory = try await vmm.becomeTemplate(devices: file, within: limit, calm: calm).memory
                }
                if let memory { try await host.memories.keep(memory, as: template) }
                try host.faults.reach("fork.written")
                size = max(size, try await host.finish(kept, file, record, within: limit))
                try host.faults.reach("fork.kept")
                let at = stopped.withLock { $0 }
                let seen = SuspendedRun(
                    runGeneration: generation, at: at, size: size, template: template, copiesMemory: memory == nil)
                mailbox.post(.saved(generation, seen, nil))
            } catch is CancellationError {
                logger.debug("a fork was given up")
            } catch is FaultInjected {
                mailbox.post(.saved(generation, nil, nil))
            } catch {
                mailbox.post(.saved(generation, nil, CoveyError.wrapping(error)))
            }
        }
        return false
    }

    /// The VMM, and what its run was begun with. Errors: why it cannot be forked, with nothing of it stopped.
    private func forkable(
        _ machine: VirtualMachine, _ active: ActiveRun, _ session: any GuestSession, _ request: ForkRequest
    ) async throws -> (any TemplateVMM, RunRecord) {
        try machine.checkForkable(drivers: [active.vmm.handle.driver])
        let (vmm, record) = try await savable(machine, active)
        guard let vmm = vmm as? any TemplateVMM, let disks = host.disks as? any LayeringDiskStore else {
            throw CoveyError(
                .unsupported, "machines of the driver \(active.vmm.handle.driver.rawValue) cannot be forked",
                remedy: "make it with another --driver")
        }
        guard session.hello.abilities.isSuperset(of: [.hold, .fork]) else {
            throw CoveyError(
                .unsupported, "the guest agent is too old to tell a copy who it is",
                remedy: "restart the machine with a kernel that was imported by this version of Covey")
        }
        let facts = try await host.driver(record.driver).fingerprint()
        let processor = try await host.processor(record.accelerator)
        if let obstacle = record.obstacle(
            driver: record.driver, version: facts.version, accelerator: active.vmm.handle.accelerator,
            processor: processor)
        {
            throw CoveyError(
                .unsupported, "vm \(machine.metadata.name) cannot be forked: \(obstacle)",
                remedy: "restart the machine")
        }
        try await disks.checkLayers(at: host.layout.disk(id))
        try await host.checkDepth(machine)
        try await host.checkRoom(for: request, of: machine)
        // The machine stands still until its next run has begun, which is not to fail for want of this.
        let needs = StartNeeds(
            folder: host.layout.machines, files: [], hasInterfaces: !machine.spec.networks.isEmpty)
        try await host.pool.run { [host] in try host.preflight(needs) }
        return (vmm, record)
    }

    /// Lets the machine go on without the copies, and says why there are none.
    func refuseFork(_ request: ForkRequest, _ error: CoveyError) async throws -> Bool {
        logger.warning("not forked", metadata: ["error": "\(error)"])
        try await goOnHere()
        try await dropKept()
        try await host.drop(request.template)
        if request.isSnapshot {
            try await host.abandonSnapshot(request.template)
            try await snapshotFailed(error)
        }
        try host.faults.reach("fork.refused")
        try await store(ForkOutcome(template: request.template, error: error))
        return true
    }

    func store(_ outcome: ForkOutcome) async throws {
        try await host.repositories.machines.updateStatus(id) { status in
            status.forked = outcome
            if status.forking == outcome.template { status.forking = nil }
            if status.suspended?.template == outcome.template { status.suspended = nil }
        }
    }

    /// What a start goes on with for a fork; nil is a boot, where the memory is gone with its host.
    func forkedRun(_ machine: VirtualMachine, _ suspended: SuspendedRun) async throws -> KeptRun? {
        guard let template = suspended.template else { return nil }
        let kept = suspended.copiesMemory ? KeptMemory(folder: host.layout.suspended(id)) : host.kept(template)
        do {
            var memory: SharedDescriptor?
            if !suspended.copiesMemory { memory = try await host.memory(of: template) }
            let boot = host.bootID
            let record = try await host.pool.run { try kept.read($0, boot: boot) }
            // What shared the memory of a template before has been copied.
            forkBegan = (template, suspended.at, suspended.copiesMemory || record.template != nil)
            let isTemplate = !suspended.copiesMemory && record.ownsMemory != true
            return KeptRun(kept, record, memory, template: isTemplate ? template : nil)
        } catch let error as CoveyError where error.code == .corrupt || error.code == .notFound {
            await endForking()
            try await host.abandonSnapshot(template)
            try await store(ForkOutcome(template: template, error: error))
            try await host.drop(template)
            return nil
        }
    }

    /// What a copy begins with; nil boots from its disk. Errors: ``ErrorCode/notFound`` where that is gone.
    func originRun(_ origin: MachineOrigin, _ machine: VirtualMachine) async throws -> KeptRun? {
        if let snapshot = try await host.snapshot(origin.template) { return try await snapshotRun(snapshot, machine) }
        let kept = host.kept(origin.template)
        let memory = try await host.memory(of: origin.template)
        return KeptRun(kept, try await host.pool.run { try kept.read($0) }, memory, template: origin.template)
    }

    /// Makes the disk of a copy.
    func shareDisk(of template: TemplateID, over image: StoredImage) async throws {
        guard let disks = host.disks as? any LayeringDiskStore else { return }
        let (layout, disk) = (host.layout, host.layout.disk(id))
        try await host.layerTurns.run(0) {
            let isSnapshot = try await !disks.layers(at: layout.snapshotDisk(template)).isEmpty
            let source = isSnapshot ? layout.snapshotDisk(template) : layout.templateDisk(template)
            try await disks.share(source, with: disk, over: image)
        }
    }

    /// Lets the programs of a guest go on that has stood still; those of a copy once it knows who it is.
    func goOn(_ session: any GuestSession, _ machine: VirtualMachine) async throws {
        var news = GuestGoingOn(clock: host.clock.now(), seed: host.makeSeed())
        news.sharesMemory = try await sharesMemory()
        let abilities = session.hello.abilities
        if let identity = try guestIdentity(machine, isKnown: abilities.contains(.fork)) {
            var copy = GuestCopy(
                identity: identity, hostname: machine.hostname,
                network: try await guestNetwork(machine, abilities))
            copy.run = machine.status.runGeneration
            copy.isItself = machine.isItsOwnOrigin
            news.copy = copy
        }
        news.clock = host.clock.now()
        try await withDeadline(.seconds(30), "letting the programs go on") { [news] in try await session.goOn(news) }
        // A guest that many others leave little time takes the message late.
        try await session.setClock(host.clock.now())
        if let began = forkBegan, machine.status.forking == began.template {
            stoodStill = .milliseconds(host.clock.now().milliseconds - began.at.milliseconds)
        }
    }

    /// Whether the memory of its run is a template's.
    func sharesMemory() async throws -> Bool { try await (run?.vmm as? any TemplateVMM)?.template() != nil }

    /// Sees to copies: makes them, lets go of what they began with, and takes them back where nobody wants them any more.
    /// Returns whether what is said of the machine has changed.
    @discardableResult
    func followFork(_ machine: VirtualMachine) async throws -> Bool {
        guard let template = machine.status.forking else {
            guard let request = machine.pendingFork, run == nil, machine.status.suspended?.template == nil,
                machine.status.phase == .stopped || machine.status.phase == .failed
            else { return false }
            if request.isSnapshot { return try await keepStill(machine, request) }
            // One that is suspended is forked once it goes on, unless its start has failed.
            guard machine.status.suspended == nil || machine.status.phase == .failed else { return false }
            let error = CoveyError(
                .conflict, "vm \(machine.metadata.name) ended before it was forked", remedy: machine.notRunningRemedy)
            try await forget(request, machine)
            try await store(ForkOutcome(template: request.template, error: error))
            return true
        }
        guard let request = machine.spec.fork, request.template == template else {
            await endForking()
            // Who began with a snapshot that is there stays.
            if try await host.snapshot(template) == nil { try await host.removeCopies(of: template) }
            // The machine itself has still to go on from it; whoever looks then drops it.
            if machine.status.suspended?.template == template { return false }
            try await host.drop(template)
            try await host.repositories.machines.updateStatus(id) { status in
                if status.forking == template { status.forking = nil }
            }
            return true
        }
        if let outcome = forking?.outcome { return try await finishFork(machine, outcome) }
        guard forking?.template != template else { return false }
        // What a snapshot has still to do is not to keep its machine from going on.
        if request.isSnapshot && machine.status.suspended?.template == template { return false }
        let copies = MachineCopies(host: host, logger: logger)
        let mailbox = mailbox
        forking = MakingCopies(
            template: template,
            task: Task {
                do {
                    mailbox.post(.forked(try await copies.make(machine, request)))
                } catch is CancellationError {
                } catch is FaultInjected {
                    mailbox.post(.saved(machine.status.runGeneration, nil, nil))
                } catch {
                    mailbox.post(.forked(ForkOutcome(template: template, error: CoveyError.wrapping(error))))
                }
            }
        )
        return false
    }

    /// All copies run, or cannot.
    func forked(_ outcome: ForkOutcome) {
        if forking?.template == outcome.template { forking?.outcome = outcome }
    }

    /// Lets go of what the copies began with, once the machine has gone on from it too.
    private func finishFork(_ machine: VirtualMachine, _ outcome: ForkOutcome) async throws -> Bool {
        guard machine.status.suspended?.template != outcome.template else { return false }
        if let active = run, !active.serving {
            let left = Self.patience - (host.clock.uptime() - active.begunAt)
            if left > .zero {
                wake(after: left)
                return false
            }
        }
        var outcome = outcome
        if forkBegan?.template == outcome.template {
            outcome.copiedMemory = forkBegan?.copiesMemory ?? false
            outcome.stoodStillMilliseconds = stoodStill?.wholeMilliseconds
        }
        (forking, forkBegan, stoodStill) = (nil, nil, nil)
        try host.faults.reach("fork.made")
        if let request = machine.spec.fork, request.isSnapshot {
            if let error = outcome.error {
                try await host.abandonSnapshot(request.template)
                try await snapshotFailed(error)
            } else {
                try await finishSnapshot(request, outcome)
            }
        }
        try await store(outcome)
        try host.faults.reach("fork.stored")
        try await host.drop(outcome.template)
        return true
    }

    /// Lets go of what was kept of a machine that ended before that was stored.
    func forget(_ request: ForkRequest, _ machine: VirtualMachine) async throws {
        try await host.drop(request.template)
        if machine.status.suspended == nil { try await dropKept() }
    }

    /// How long the guest of a machine that has gone on may take to say so.
    private static let patience = Duration.seconds(30)

    func endForking() async {
        forking?.task.cancel()
        await forking?.task.value
        forking = nil
    }
}
