internal import CoveyGuestProtocol
internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

extension MachineWorker {
    /// How long a VMM that was killed may take to be gone.
    private static let killLimit = Duration.seconds(20)
    /// How long a guest that has killed its processes may take to flush its disks and power off.
    private static let flushLimit = Duration.seconds(4)

    /// Asks the guest to go down, and forces it when the time is up. Returns whether there is something to look at.
    func stop(_ machine: VirtualMachine, forced: Bool, because end: RunEnd) async throws -> Bool {
        guard let active = run else { return try await destroyUnresponsive(machine, end) }
        let grace = machine.spec.stopGrace
        let now = host.clock.uptime()
        if let stopping = active.stopping {
            guard !stopping.forced else { return false }
            if end == .stopped { run?.stopping?.because = end }
            if forced || now >= stopping.deadline {
                try await force()
            } else {
                wake(after: stopping.deadline - now)
            }
            return false
        }
        run?.stopping = ActiveRun.Stopping(deadline: now + grace, forced: false, because: end)
        try await move(to: .stopping)
        try host.faults.reach("stop.recorded")
        if forced || grace <= .zero {
            try await force()
            return false
        }
        wake(after: grace)
        do {
            // Neither a guest nor a VMM that does not answer holds up the force that follows.
            let (limit, session, vmm, isPaused) = (grace, active.session, active.vmm, active.paused)
            try await withDeadline(limit, "asking the guest to go down") {
                if isPaused { try await vmm.resume() }
                if let session {
                    try await session.shutdown(.powerOff, grace: limit)
                } else {
                    try await vmm.powerDown()
                }
            }
            if session?.hello.abilities.contains(.runtime) == true { run?.stopping?.deadline += Self.flushLimit }
        } catch {
            logger.info("guest did not take the stop", metadata: ["error": "\(error)"])
        }
        return false
    }

    /// Asks a guest that could not be reached when its stop began: one that booted, or was paused when its daemon came.
    func goDown(_ session: any GuestSession) async throws {
        guard let stopping = run?.stopping, !stopping.forced else { return }
        let left = stopping.deadline - host.clock.uptime()
        guard left > .zero else { return }
        try await withDeadline(left, "asking the guest to go down") {
            try await session.shutdown(.powerOff, grace: left)
        }
    }

    /// Kills the VMM; its end comes as a letter.
    private func force() async throws {
        guard let active = run else { return }
        run?.stopping?.forced = true
        let name = active.vmm.handle.processName
        try await withDeadline(MachineWorker.killLimit, "killing the VMM") { [host] in
            try await host.supervisor.kill(name)
        }
    }

    private func destroyUnresponsive(_ machine: VirtualMachine, _ end: RunEnd) async throws -> Bool {
        guard unresponsive != nil else { return true }
        try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            try status.move(to: .stopping)
            status.lastEnd = end
            status.endedAt = now
        }
        try await cleanUp(machine.status.runGeneration)
        try await conclude()
        return true
    }

    /// The VMM is gone: what became of the run is stored first, then what is left of it is removed.
    func ended(_ exit: ProcessExit?) async throws {
        guard let active = run else { return }
        await drainRecorders()
        let ended = EndedRun(
            generation: active.generation, end: run?.end(exit) ?? .vmmDied, exit: exit, code: run?.programExit)
        lastRun = ended
        await run?.release()
        run = nil
        link = nil
        try await finish(ended)
    }

    /// Stores what became of a run, and removes what is left of it.
    func finish(_ ended: EndedRun) async throws {
        try host.faults.reach("end.seen")
        try await recordEnd(ended.end, ended.exit, code: ended.code)
        lastRun = nil
        try host.faults.reach("end.recorded")
        try await cleanUp(ended.generation)
        try host.faults.reach("end.cleaned")
        try await conclude()
    }

    /// Lets recorders take what the guest still said before its end.
    private func drainRecorders() async {
        // One whose memory was taken is not listened to since.
        run?.session?.listen(true)
        guard let main = run?.recorders[mainExecID] else { return }
        do {
            // The letter that says the same comes too late for this run.
            let code = try await withDeadline(.seconds(2), "recording the last output") { await main.value }
            if let code { run?.programExit = code }
        } catch {
            logger.debug("the last output was not recorded", metadata: ["error": "\(error)"])
        }
    }

    private func recordEnd(_ end: RunEnd, _ exit: ProcessExit?, code: Int32?) async throws {
        let stable = host.settings.stableRun
        try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            try status.move(to: .stopping)
            status.lastEnd = end
            status.endedAt = now
            status.pid = nil
            if let code { status.exitCode = code }
            if let started = status.startedAt, now.since(started) > stable { status.restarts = 0 }
            switch end {
            case .crashed:
                status.lastError = CoveyError(
                    .failure, "the guest reset itself without a word: a kernel panic or a hard reset",
                    remedy: "covey logs --console shows its last lines")
            case .vmmDied:
                status.lastError = CoveyError(.failure, "the VMM ended: \(exit.map(\.text) ?? "nobody saw how")")
            case .unhealthy:
                let why = status.conditions.first { $0.type == "Healthy" && $0.state == .no }?.message
                status.lastError = CoveyError(
                    .failure, "the machine was not well: \(why ?? "nobody said why")",
                    remedy: "see what --health asks for: covey vm inspect")
            case .programExited, .stopped, .poweredOff, .rebooted, .startFailed, .hostDown, .suspended:
                status.lastError = nil
            }
            status.conditions.clear("Healthy")
            status.conditions.clear("Ready")
            status.conditions.clear("GuestReachable")
            status.conditions.clear("Handle")
            status.conditions.clear("RestartNeeded")
            status.conditions.clear(Condition.shares)
        }
    }

    /// Removes all that a run left on the host. Needs no answer from the VMM and is idempotent.
    func cleanUp(_ generation: Int64) async throws {
        guard generation > 0 else { return }
        let handle = knownHandle(generation)
        let driver = try host.driver(handle.driver)
        try await withDeadline(MachineWorker.killLimit, "removing the VMM") { try await driver.destroy(handle) }
        // A run whose handle says that nothing else serves it has nothing more to end.
        if handle.process.pid == 0 || handle.helpers != nil { try await endShares(generation) }
        try host.faults.reach("clean.destroyed")
        await networks.release(id)
        try host.faults.reach("clean.network")
        let (layout, id) = (host.layout, id)
        try await host.pool.run {
            try removeTree(layout.runFolder(id, generation))
            try removeFile(layout.memoryFile(id, generation))
        }
        try await host.disks.release(at: layout.disk(id))
        if case .unreadable = HandleFile.read(layout.handle(id)) {
            // What cannot be read is kept for who wants to look, under a name that no run uses.
            let path = layout.handle(id)
            _ = try await host.pool.run { try moveAside(path) }
        } else {
            try await host.pool.run { try removeFile(layout.handle(id)) }
        }
        try host.faults.reach("clean.files")
        unresponsive = nil
        try await host.repositories.runs.finish(host.node, id, generation: generation)
        try await host.repositories.runs.forget(host.node, id, generation: generation)
    }

    /// The handle as it was stored, or what can be said of it without one: every name carries id and generation.
    func knownHandle(_ generation: Int64) -> MachineHandle {
        if case .handle(let handle) = HandleFile.read(host.layout.handle(id)), handle.runGeneration == generation {
            return handle
        }
        let plan = LaunchPlan(
            machine: id, name: "", instance: host.instance, runGeneration: generation, accelerator: .auto, cpus: 1,
            memory: ByteCount(0), kernel: "", initramfs: "", disks: [],
            runFolder: host.layout.runFolder(id, generation), memoryFile: host.layout.memoryFile(id, generation),
            consoleLog: host.layout.console(id), user: 0)
        return MachineHandle(
            plan: plan, driver: host.drivers.first?.name ?? .qemu,
            process: ProcessIdentity(pid: 0, startTime: 0, bootID: ""))
    }

    /// The run is over and nothing of it is left.
    func conclude() async throws {
        let machine = try await host.repositories.machines.updateStatus(id) { status in
            guard status.phase == .stopping || status.phase == .unknown else { return }
            let failed = [.crashed, .vmmDied, .unhealthy].contains(status.lastEnd)
            try status.move(to: failed ? .failed : .stopped)
            status.pid = nil
        }
        // What runs in a machine whose memory is kept goes on with it.
        if machine.status.isKept { return }
        try await channels.finishAll(id, code: machine.status.exitCode ?? 137)
    }

    /// Takes everything of the machine away, from any state.
    func delete(_ machine: VirtualMachine) async throws {
        try await host.repositories.machines.updateStatus(id) { try $0.move(to: .deleting) }
        try host.faults.reach("delete.recorded")
        try await host.copyGuests.abort(id, on: host)
        await endCopying()
        await endForking()
        await endMerging()
        let refusal = run?.refused
        await run?.release()
        run = nil
        link = nil
        try await cleanUp(machine.status.runGeneration)
        try host.faults.reach("delete.cleaned")
        try await channels.finishAll(id, code: machine.status.exitCode ?? 137, reason: refusal)
        try await channels.forget(id)
        try await host.disks.remove(at: host.layout.disk(id))
        try host.faults.reach("delete.disk")
        let folder = host.layout.folder(id)
        try await host.pool.run { try removeTree(folder) }
        let templates = [machine.status.forking, machine.status.suspended?.template, machine.pendingFork?.template]
        for template in templates.compactMap({ $0 }) {
            try await host.drop(template)
        }
        if let request = machine.pendingFork, request.isSnapshot { try await host.abandonSnapshot(request.template) }
        try await host.collectLayers()
        try host.faults.reach("delete.folder")
        try await host.repositories.machines.remove(id)
        host.visits.forget(id)
        try host.faults.reach("delete.removed")
        try await settleDeleted()
    }
}

extension ProcessExit {
    /// For people: `with status 1`, `by signal 9`.
    var text: String {
        switch self {
        case .exited(let status): "with status \(status)"
        case .signalled(let signal): "by signal \(signal)"
        }
    }
}
