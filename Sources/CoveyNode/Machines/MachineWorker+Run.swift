internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

extension MachineWorker {
    /// Takes one letter in; letters of older runs are dropped.
    func absorb(_ letter: WorkerLetter) async throws {
        switch letter {
        case .look: break
        case .operation(let operation): try await take(operation)
        case .vmm(let generation, let event) where generation == run?.generation: try await seen(event)
        case .connected(let generation) where generation == run?.generation: try await connected()
        case .guest(let generation, let event) where generation == run?.generation: try await said(event)
        case .recorded(let generation, let exec, let code) where generation == run?.generation:
            try await recorded(exec, code)
        case .guestLost(let generation) where generation == run?.generation:
            if run?.session == nil { try await finishLost(try await channels.unfinished(id)) }
        case .pulse(let generation, let answered) where generation == run?.generation: felt(answered: answered)
        case .changed(let generation, let change) where generation == run?.generation: try await changed(change)
        case .volume(let generation, let change) where generation == run?.generation: try await volumeChanged(change)
        case .copied(let problem): try await copied(problem)
        case .saved(let generation, let kept, let problem) where generation == run?.generation:
            try await saved(kept, problem)
        case .forked(let outcome): forked(outcome)
        case .merged(let problem): try await merged(problem)
        case .shareLost(let generation, let index) where generation == run?.generation: try await shareLost(index)
        case .vmm, .connected, .guest, .recorded, .guestLost, .changed, .volume, .shareLost, .pulse, .saved: break
        }
    }

    private func seen(_ event: VMMEvent) async throws {
        switch event {
        case .resumed: note(paused: false)
        case .paused: note(paused: true)
        case .guestPoweredOff: run?.seen = .poweredOff
        case .guestReset: run?.seen = .crashed
        case .guestChannel(let open): if !open { try await guestLeft() }
        case .exited(let exit): try await ended(exit)
        }
    }

    /// No program in the guest has the channel open any more: its agent was killed, unless the machine goes down.
    private func guestLeft() async throws {
        guard let active = run, active.serving, !active.isGoingDown else { return }
        // What this session was told last will never be continued; the link waits for the next agent.
        await active.session?.close()
        run?.session = nil
        readiness.notify()
        try await unreachable(
            CoveyError(
                .unavailable, "the guest agent has ended",
                remedy: "the machine goes on; restart it where no agent comes back"))
        // A machine that ends says so itself within moments, and then its programs ended with it.
        run?.guestAlarm?.cancel()
        run?.guestAlarm = Task { [mailbox, host] in
            do { try await host.clock.sleep(.seconds(5)) } catch { return }
            mailbox.post(.guestLost(active.generation))
        }
    }

    /// An agent has ended and with it what it knew of programs: says so to those who follow them.
    private func finishLost(_ lost: [String], but known: Set<String> = []) async throws {
        for exec in lost where !known.contains(exec) {
            try await channels.channel(id, exec).lose(
                "the guest agent has ended, and with it the way to this program", code: 125)
        }
    }

    /// The guest agent was reached: it is told what the machine is for, and its execs are recorded again.
    private func connected() async throws {
        guard let session = link?.session, let active = run else { return }
        let recorded = session.hello.configured ? try await channels.unfinished(id) : []
        run?.guestAlarm?.cancel()
        run?.session = session
        run?.health.told = nil
        let hello = session.hello
        run?.agentVersion = hello.agentVersion.isEmpty ? nil : hello.agentVersion
        run?.telling?.cancel()
        run?.guestName = hello.configured ? hello.hostname ?? "" : nil
        if active.answeredAt == nil {
            run?.answeredAt = host.clock.uptime()
            if let from = hello.timings.agentStarted, let to = hello.timings.rootMounted { run?.agentTook = to - from }
            logger.debug(
                "guest answered",
                metadata: [
                    "agent": "\(hello.timings.agentStarted?.text ?? "-")",
                    "modules": "\(hello.timings.modulesLoaded?.text ?? "-")",
                    "root": "\(hello.timings.rootMounted?.text ?? "-")",
                ])
        }
        let machine: VirtualMachine
        do {
            machine = try await host.repositories.machines.get(id)
        } catch let error as CoveyError where error.code == .notFound {
            return
        } catch {
            await giveUp(session)
            throw error
        }
        do {
            try host.faults.reach("guest.reached")
            if let problem = hello.problem { throw problem }
            // What was to stop while it booted is not made what it is for.
            if !hello.configured, run?.stopping != nil { return try await goDown(session) }
            let image = try await image(of: machine)
            let purpose = purpose(of: machine.spec, image)
            run?.awaits = machine.spec.readiness(purpose, hello.abilities)
            if !hello.configured {
                // One that boots has no addresses but those that it gets now.
                await networks.join(id)
                let files = try files(for: machine, hello.abilities)
                try await session.configure(
                    GuestConfiguration(
                        hostname: machine.hostname, clock: host.clock.now(), purpose: purpose,
                        environment: host.settings.proxyEnvironment.merging(machine.spec.environment) { $1 },
                        image: image, mounts: try await guestMounts(machine, hello.abilities),
                        network: try await guestNetwork(machine, hello.abilities),
                        certificates: hello.abilities.contains(.certificates) ? host.settings.certificates : [],
                        readiness: run?.awaits,
                        identity: try guestIdentity(machine, isKnown: hello.abilities.contains(.identity)),
                        files: files,
                        runtime: machine.spec.runtime, memory: machine.spec.memory
                    ))
                run?.guestName = machine.hostname
                if !files.isEmpty { try await host.repositories.machines.updateStatus(id) { $0.hasFiles = true } }
            } else {
                // Memory may have been kept while nobody held its programs, and a copy may have the name that is in it.
                let isStranger = machine.mayBeStranger
                if isStranger && !hello.held {
                    try await withDeadline(.seconds(5), "holding the programs") { try await session.hold() }
                }
                if hello.held || isStranger {
                    try await goOn(session, machine)
                } else {
                    try await session.setClock(host.clock.now())
                }
                await networks.join(id)
                try await started(hello.ready ? .reached : .unknown)
            }
            if machine.status.needsIdentity {
                try await host.repositories.machines.updateStatus(id) { $0.needsIdentity = false }
            }
            if case .program = purpose { record(mainExecID, session, generation: active.generation) }
            if hello.configured {
                let execs = try await session.execs()
                for exec in execs where exec.id != mainExecID && !exec.id.hasPrefix(GuestShell.idPrefix) {
                    record(exec.id, session, generation: active.generation)
                }
                try await finishLost(recorded, but: Set(execs.map(\.id)))
                if machine.status.conditions.contains(where: { $0.type == "GuestReachable" }) {
                    try await host.repositories.machines.updateStatus(id) { $0.conditions.clear("GuestReachable") }
                }
                try await goDown(session)
            }
        } catch let error as FaultInjected {
            throw error
        } catch {
            let problem = CoveyError.wrapping(error)
            // It may still go on, or be told what it is for: one that was late may be in time then. First of all, since
            // whatever failed here may fail below, too.
            let isStranger = hello.configured && machine.mayBeStranger
            if hello.held || isStranger || problem.isOutage || problem.code == .deadline { await giveUp(session) }
            try await unreachable(problem)
            if !hello.configured || machine.status.needsIdentity { try await refused(problem) }
        }
    }

    /// Lets the next session do what this one did not come to.
    private func giveUp(_ session: any GuestSession) async {
        run?.session = nil
        await link?.giveUp(session)
    }

    /// The files that the machine has still to get. Errors: ``ErrorCode/unsupported`` with an agent that is too old.
    private func files(for machine: VirtualMachine, _ abilities: GuestAbilities) throws(CoveyError) -> [MachineFile] {
        // A copy of another machine's disk has what became of them there.
        guard !machine.spec.files.isEmpty, machine.status.hasFiles != true, machine.status.copiedFrom == nil else {
            return []
        }
        guard abilities.contains(.files) else {
            throw CoveyError(
                .unsupported, "the agent of this machine is too old for files",
                remedy: "import its kernel again: covey kernel import")
        }
        return machine.spec.files
    }

    /// What the guest says by itself.
    private func said(_ event: GuestEvent) async throws {
        switch event {
        case .configured, .execEnded: break
        case .started: try await started(.unknown)
        case .ready: try await becomeReady()
        case .notReady(let why): try await notReady(why)
        case .health(let health): heard(health)
        case .outOfMemory(let message): try await noteOOMKill(message)
        case .rebooting: run?.announced = .rebooted
        case .goingDown: run?.orderly = true
        case .poweringOff: if run?.announced == nil { run?.announced = .poweredOff }
        case .ended(let error):
            run?.session = nil
            readiness.notify()
            if let error, run?.isGoingDown == false { try await unreachable(error) }
        }
    }

    /// Records the first OOM kill of a run; later ones would let a guest flood the store.
    private func noteOOMKill(_ message: String) async throws {
        try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            guard !status.conditions.contains(where: { $0.type == Condition.outOfMemory }) else { return }
            status.conditions.set(
                Condition(type: Condition.outOfMemory, state: .yes, reason: "OOMKilled", message: message, since: now))
        }
    }

    private func unreachable(_ error: CoveyError) async throws {
        logger.warning("guest agent not reachable", metadata: ["error": "\(error)"])
        try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            status.conditions.set(
                Condition(
                    type: "GuestReachable", state: .no, reason: error.code.rawValue, message: error.description,
                    since: now))
        }
    }

    /// Records an exec until it has ended; nothing where that is done already.
    ///
    /// - Parameter stream: Attached to the exec from its first byte; nil attaches.
    func record(
        _ exec: String, _ session: any GuestSession, stream: (any GuestExecStream)? = nil, generation: Int64
    ) {
        run?.recorders[exec]?.cancel()
        let channel = channels.channel(id, exec)
        let (mailbox, logger) = (mailbox, logger)
        run?.recorders[exec] = Task<Int32?, Never> {
            do {
                let code = try await channel.record(session, stream)
                mailbox.post(.recorded(generation, exec, code))
                return code
            } catch {
                logger.debug("recording interrupted", metadata: ["exec": "\(exec)", "error": "\(error)"])
                return nil
            }
        }
    }

    /// An exec has ended and all of its output is on disk: now the guest may forget it.
    private func recorded(_ exec: String, _ code: Int32) async throws {
        run?.recorders[exec] = nil
        if exec == mainExecID {
            run?.programExit = code
            try await host.repositories.machines.updateStatus(id) { $0.exitCode = code }
            try host.faults.reach("run.programEnded")
        }
        do {
            try await run?.session?.acknowledge(exec)
        } catch {
            logger.debug("exec not acknowledged", metadata: ["exec": "\(exec)", "error": "\(error)"])
        }
    }

    private func image(of machine: VirtualMachine) async throws -> ImageConfiguration {
        guard let imageID = machine.spec.imageID else { return ImageConfiguration() }
        return try await host.repositories.images.get(imageID).status.configuration
    }

    /// The program where there is one; else the image's init, else its entrypoint, else nothing but execs.
    private func purpose(of spec: MachineSpec, _ image: ImageConfiguration) -> GuestPurpose {
        if let program = spec.program { return .program(program) }
        if let path = image.initPath { return .imageInit(path: path) }
        guard !image.entrypoint.isEmpty || image.hasOwnProgram else { return .idle }
        return .program(Program(arguments: image.entrypoint + image.command))
    }
}
