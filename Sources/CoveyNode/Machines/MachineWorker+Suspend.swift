internal import CoveyGuestProtocol
internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Keeping a machine's memory while it does not run, and going on with it.
extension MachineWorker {
    private var kept: KeptMemory { KeptMemory(folder: host.layout.suspended(id)) }

    /// Writes the memory; a letter says how it went. One that cannot is said, and the machine goes on. Returns whether
    /// there is something to look at.
    func suspend(_ machine: VirtualMachine) async throws -> Bool {
        guard let active = run, active.saving == nil else { return false }
        let (vmm, record): (any SavingVMM, RunRecord)
        do {
            (vmm, record) = try await savable(machine, active)
        } catch is CancellationError {
            throw CancellationError()
        } catch {
            return try await refuseSuspend(machine, CoveyError.wrapping(error))
        }
        let (link, session) = (link, active.session)
        let (host, mailbox, logger, kept, generation) = (host, mailbox, logger, kept, active.generation)
        let limit = Self.limit(machine)
        run?.notSaved = nil
        run?.saving = Task {
            do {
                let at = host.clock.now()
                let file = try await host.pool.run { try kept.begin() }
                // Without it a program sees the old time for a moment when it goes on.
                if let session, session.hello.abilities.contains(.hold) {
                    do {
                        try await withDeadline(.seconds(5), "holding the programs") { try await session.hold() }
                    } catch let error as CoveyError {
                        logger.info("programs were not held", metadata: ["error": "\(error)"])
                    }
                }
                link?.pause(true)
                session?.listen(false)
                try host.faults.reach("suspend.begun")
                try await vmm.save(to: file, within: limit)
                try host.faults.reach("suspend.written")
                let size = try await host.finish(kept, file, record, within: limit)
                try host.faults.reach("suspend.kept")
                mailbox.post(.saved(generation, SuspendedRun(runGeneration: generation, at: at, size: size), nil))
            } catch is CancellationError {
                logger.debug("a suspend was given up")
            } catch is FaultInjected {
                mailbox.post(.saved(generation, nil, nil))
            } catch {
                mailbox.post(.saved(generation, nil, CoveyError.wrapping(error)))
            }
        }
        return false
    }

    /// How long the memory may take to be written, and as long again to be made durable: a slow disk's speed. Before its
    /// host goes down a third of the time is left for a stop in order.
    static func limit(_ machine: VirtualMachine) -> Duration {
        let usual = Duration.seconds(30 + (machine.spec.memory.bytes >> 23))
        return machine.spec.hold.map { min(usual, .milliseconds($0.graceMilliseconds / 3)) } ?? usual
    }

    /// The VMM, and what its run was begun with. Errors: why its memory cannot be kept.
    func savable(_ machine: VirtualMachine, _ active: ActiveRun) async throws -> (any SavingVMM, RunRecord) {
        let name = machine.metadata.name
        guard let vmm = active.vmm as? any SavingVMM else {
            throw CoveyError(
                .unsupported, "machines of the driver \(active.vmm.handle.driver.rawValue) cannot be suspended",
                remedy: "stop it, or make it with another --driver")
        }
        guard active.vmm.handle.helpers?.isEmpty ?? true else {
            throw CoveyError(
                .unsupported, "vm \(name) sees a folder of the host, and the state of that cannot be kept",
                remedy: "stop it, or make it without --share")
        }
        let path = host.layout.runRecord(id)
        guard let record = try await host.pool.run({ try RunRecord.read(path) }),
            record.runGeneration == active.generation
        else {
            throw CoveyError(
                .unsupported, "vm \(name) was started by an older covey, which did not say with what",
                remedy: "restart it once")
        }
        var noted = record
        noted.note(machine)
        return (vmm, noted)
    }

    /// The memory was written, or could not be; neither is known where the agent is to act as if it were gone.
    func saved(_ suspended: SuspendedRun?, _ problem: CoveyError?) async throws {
        run?.saving = nil
        if let problem = problem ?? run?.notSaved {
            // Where the store does not take this, the letter comes once more, and the guest has gone on since.
            run?.notSaved = problem
            let machine = try await host.repositories.machines.get(id)
            if let request = machine.pendingFork, !machine.spec.endsSuspended {
                _ = try await refuseFork(request, problem)
            } else {
                _ = try await refuseSuspend(machine, problem)
            }
            run?.notSaved = nil
            return
        }
        guard let suspended else { throw FaultInjected(point: "suspend") }
        var template = suspended.template
        let forked = template == nil ? nil : try await host.repositories.machines.get(id)
        let isSnapshot = forked?.pendingFork.map { $0.isSnapshot && $0.template == template } ?? false
        if suspended.copiesMemory && !isSnapshot { template = nil }
        // Nobody writes to its disk any more, since what goes on is a later run.
        // A letter that comes once more may have been taken, and only the answer lost.
        if let template, let forked, forked.status.suspended != suspended {
            do {
                if isSnapshot {
                    try await host.keep(template, of: forked, memory: kept, at: suspended.at)
                } else {
                    try await host.layerDisk(of: forked, for: template, with: host.layout.templateDisk(template))
                }
            } catch let fault as FaultInjected {
                throw fault
            } catch {
                try await saved(nil, CoveyError.wrapping(error))
                return
            }
            try host.faults.reach("fork.layered")
        }
        let machine = try await host.repositories.machines.updateStatus(id) { [template] status in
            status.suspended = suspended
            if let template { status.forking = template }
        }
        try host.faults.reach(suspended.template == nil ? "suspend.recorded" : "fork.recorded")
        if template != nil { try await followFork(machine) }
    }

    /// Lets the machine go on. Where its host goes down it is stopped in order instead.
    private func refuseSuspend(_ machine: VirtualMachine, _ error: CoveyError) async throws -> Bool {
        logger.warning("not suspended", metadata: ["error": "\(error)"])
        try await dropKept()
        run?.suspendRefused = error
        if machine.spec.wanted == .paused {
            run?.session?.listen(true)
            link?.pause(false)
        } else {
            try await goOnHere()
        }
        if machine.spec.hold != nil { return true }
        // The news of who asked may still be on its way.
        let known = try await host.repositories.operations.listUnfinished(node: host.node, target: "\(id)").items
        for operation in known where operations[operation.metadata.id] == nil { try await take(operation) }
        _ = try await host.repositories.machines.updateSpec(id) { spec in
            guard spec.suspends, spec.wanted == .stopped else { return }
            spec.suspends = false
            spec.wanted = .running
        }
        return true
    }

    /// Lets the guest of this run go on, after its memory was not kept after all.
    func goOnHere() async throws {
        run?.session?.listen(true)
        link?.pause(false)
        guard let vmm = run?.vmm else { return }
        try await withDeadline(.seconds(10), "letting the CPUs go on") { try await vmm.resume() }
        note(paused: false)
        guard let session = run?.session, session.hello.abilities.contains(.hold) else { return }
        var news = GuestGoingOn(clock: host.clock.now(), seed: host.makeSeed())
        news.sharesMemory = try await sharesMemory()
        do {
            try await withDeadline(.seconds(10), "letting the programs go on") { [news] in
                try await session.goOn(news)
            }
        } catch let error as CoveyError where error.code == .unavailable {
            // A save may end the channel. The next session finds the programs held, and lets them go on.
            logger.info("programs are let go on by the next session", metadata: ["error": "\(error)"])
            await link?.giveUp(session)
        }
    }

    /// What a start goes on with: the memory that was kept, with what its run was begun with; nil is a boot.
    /// Errors: why it cannot go on with it.
    func keptRun(_ machine: VirtualMachine) async throws -> KeptRun? {
        if machine.beginsAsCopy, let origin = machine.spec.origin { return try await originRun(origin, machine) }
        guard let suspended = machine.status.suspended, !machine.spec.startsCold else { return nil }
        if suspended.template != nil { return try await forkedRun(machine, suspended) }
        let kept = kept
        do {
            let record = try await host.pool.run { try kept.read($0) }
            try await host.checkMemory(of: record)
            guard record.spec.networks.map(\.seen) == machine.spec.networks.map(\.seen) else {
                throw CoveyError(.conflict, "it knows the networks, or the addresses, that the machine had then")
            }
            return KeptRun(kept, record)
        } catch let error as CoveyError {
            throw CoveyError(
                error.code, "vm \(machine.metadata.name) cannot go on with the memory that was kept: \(error.message)",
                remedy: "covey vm start --cold \(machine.metadata.name) boots it, and drops what was kept")
        }
    }

    /// Where a start's tools disk and state are. Errors: what the file system says.
    func place(_ run: KeptRun) async throws -> (tools: String, state: SavedState) {
        let path = host.layout.tools(id)
        try await host.pool.run { try run.kept.keepTools(at: path) }
        return (
            path,
            run.template == nil
                ? SavedState(path: run.state, own: run.memory) : SavedState(path: run.state, template: run.memory)
        )
    }

    /// Writes down what a run was begun with. A boot needs no tools disk of an earlier one.
    func record(
        _ machine: VirtualMachine, _ plan: LaunchPlan, _ handle: MachineHandle, over template: TemplateID?
    ) async throws {
        var record = RunRecord(
            runGeneration: plan.runGeneration, spec: machine.spec, tools: plan.disks[1].path, driver: handle.driver,
            vmmVersion: handle.vmmVersion, accelerator: plan.accelerator,
            processor: try await host.processor(plan.accelerator))
        record.template = template
        let (path, tools) = (host.layout.runRecord(id), plan.state == nil ? host.layout.tools(id) : nil)
        try await host.pool.run { [record] in
            try record.write(to: path)
            if let tools { try removeFile(tools) }
        }
    }

    /// Removes what is kept; idempotent.
    func dropKept() async throws {
        let kept = kept
        try await host.pool.run { try kept.remove() }
    }
}

extension VirtualMachine {
    /// Whether it begins with a snapshot of its own.
    var isItsOwnOrigin: Bool { spec.origin?.machine == metadata.id }
}

extension NetworkAttachment {
    /// What a guest knows of it.
    fileprivate var seen: [String] {
        [networkID?.description, mac?.description, address?.description, address6?.description].map { $0 ?? "-" }
    }
}

extension KeptRun? {
    /// The machine with the devices of the run that is gone on with, where there is one.
    func over(_ machine: VirtualMachine) -> VirtualMachine {
        guard let self = self?.record else { return machine }
        var machine = machine
        machine.spec.cpus = self.spec.cpus
        machine.spec.memory = self.spec.memory
        machine.spec.volumes = self.spec.volumes
        machine.spec.scratch = self.spec.scratch
        machine.status.volumes = self.volumes ?? machine.status.volumes
        machine.status.shape = self.shape ?? machine.status.shape
        machine.spec.accel = self.accelerator
        machine.spec.driver = self.driver
        return machine
    }
}

extension MachineHost {
    /// Makes the memory that was written durable, and puts it in its place. Returns its size.
    /// Errors: ``ErrorCode/deadline``; it is not there then.
    ///
    /// - Parameter isHurried: Whether it is made durable later, by ``MachineHost/secure(_:of:)``.
    func finish(
        _ kept: KeptMemory, _ file: SharedDescriptor, _ run: RunRecord, isHurried: Bool = false,
        within limit: Duration
    ) async throws -> ByteCount {
        try await withDeadline(limit, "making the machine's memory durable") { [pool, bootID] in
            try await pool.run { try kept.finish(file, run, boot: isHurried ? bootID : nil, $0) }
        }
    }

    /// Errors: ``ErrorCode/unsupported``: what keeps this host from going on with a run's memory.
    func checkMemory(of record: RunRecord) async throws {
        let driver = try self.driver(record.driver)
        let accelerator = try await driver.accelerator(record.accelerator)
        let facts = await driver.fingerprint()
        let processor = try await self.processor(record.accelerator)
        guard
            let obstacle = record.obstacle(
                driver: driver.name, version: facts.version, accelerator: accelerator, processor: processor)
        else { return }
        throw CoveyError(.unsupported, obstacle)
    }

    /// The processor as a guest sees it; nil where it sees an emulated one.
    func processor(_ accelerator: Accelerator) async throws -> String? {
        guard accelerator == .kvm else { return nil }
        return try await pool.run {
            let lines = try readText("/proc/cpuinfo").split(separator: "\n")
            return ["model name", "flags"].compactMap { name in
                lines.first { $0.hasPrefix(name) }?.split(separator: ":", maxSplits: 1).last.map { String($0) }
            }.joined()
        }
    }
}
