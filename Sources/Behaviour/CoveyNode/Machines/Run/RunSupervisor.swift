internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// Feeds VMM and guest events to the ``RunStateMachine``, and performs its effects.
final class RunSupervisor {
    /// The guest agent exited, and none has reconnected in time.
    private struct AgentLost: WorkerMessage {}

    private let vm: MachineContext
    private let hooks: Hooks
    private let cleanup: RunCleanup
    private let channels: ExecChannels
    private let guests: any GuestConnector
    private let supervisor: any ProcessSupervisor
    private let operations: OperationsHook
    private let setup: GuestSetup
    private var agentTimer: Task<Void, Never>?

    init(
        _ vm: MachineContext, hooks: Hooks, cleanup: RunCleanup, channels: ExecChannels, guests: any GuestConnector,
        supervisor: any ProcessSupervisor, operations: OperationsHook, setup: GuestSetup
    ) {
        self.vm = vm
        self.hooks = hooks
        self.cleanup = cleanup
        self.channels = channels
        self.guests = guests
        self.supervisor = supervisor
        self.operations = operations
        self.setup = setup
    }

    /// Makes a VMM the VM's current run, and listens to it and to its guest.
    @discardableResult
    func attach(
        _ vmm: any RunningVMM, generation: Int64, isPaused: Bool, memory: SharedDescriptor? = nil
    ) -> ActiveRun {
        let link = GuestLink(connector: guests, socket: vmm.handle.guestSocket, clock: vm.clock)
        let run = ActiveRun(vmm, generation: generation, link: link, memory: memory, of: vm)
        run.setPaused(isPaused)
        run.spawn { for await event in vmm.events { run.post(event) } }
        run.spawn { [mailbox = vm.mailbox] in await link.run(generation: generation, mailbox: mailbox) }
        vm.slot.update { $0.run = run }
        hooks.announce(.attached, of: run)
        return run
    }

    func handle(_ message: any WorkerMessage) async throws {
        guard let run = vm.run else { return }
        switch message {
        case let event as VMMEvent: try await send(.vmm(event), to: run)
        case let event as GuestEvent: try await send(.guest(event), to: run)
        case let recorded as ActiveRun.ExecRecorded: try await acknowledge(recorded, run)
        case is GuestLink.Connected: try await connected(run)
        case is AgentLost: if run.session == nil { try await failExecs(try await channels.unfinished(vm.id)) }
        default: break
        }
    }

    /// Begins or continues the end of the run. Returns whether to plan again.
    func stop(_ machine: VirtualMachine, _ mode: StopMode, because end: RunEnd) async throws -> Bool {
        guard let run = vm.run else {
            if vm.slot.state.isUnresponsive { try await cleanup.destroyUnresponsive(machine, because: end) }
            return true
        }
        try await send(.stopRequested(mode, because: end, grace: machine.spec.stopGrace), to: run)
        return false
    }

    /// Thaws the guest of a warm VM that has left its pool. Returns whether it did.
    func completeHandshake(of machine: VirtualMachine) async throws -> Bool {
        guard let run = vm.run, run.state.isWarm, !run.state.isPaused, !machine.spec.waitsInPool else { return false }
        run.note(.claimed)
        // Without a session, the next one does it.
        if run.session != nil { try await connected(run) }
        return true
    }

    // MARK: Effects

    private func send(_ event: RunStateMachine.Event, to run: ActiveRun) async throws {
        for effect in run.on(event) { try await perform(effect, run) }
    }

    private func perform(_ effect: RunStateMachine.Effect, _ run: ActiveRun) async throws {
        switch effect {
        case .pauseLink(let isPaused): run.link.pause(isPaused)
        case .notifyWaiters: vm.slot.changes.notify()
        case .closeSession: await run.session?.close()
        case .forgetSession: run.session = nil
        case .storeUnreachable(let error): try await storeUnreachable(error)
        case .awaitAgent:
            // If the whole VM is going down, its exit arrives first.
            agentTimer?.cancel()
            agentTimer = run.spawn { [clock = vm.clock] in
                do { try await clock.sleep(.seconds(5)) } catch { return }
                run.post(AgentLost())
            }
        case .loadRecord(let isReady):
            let machine = try await vm.store.current()
            let wasReady = machine.status.condition(.ready)?.state == .yes
            try await send(
                .recordLoaded(isReady: isReady, wasReady: wasReady, waitingFor: machine.spec.waitingFor), to: run)
        case .storeStarting(let message): try await storeReadiness(.no, reason: "Starting", message, run)
        case .storeProbeFailure(let message): try await vm.setCondition(.ready, .no, reason: "ProbeFails", message)
        case .storeReady(let stages):
            do { try await storeReadiness(.yes, reason: "Started", "the VM is ready", run, stages: stages) } catch {
                run.note(.readyNotStored)
                throw error
            }
        case .storeOOMKill(let message): try await storeOOMKill(message)
        case .storeStopping:
            try await vm.store.recordProgress { try $0.move(to: .stopping) }
            try vm.faults.reach("stop.recorded")
        case .shutDownGuest(let grace): run.shutDownGuest(grace: grace, on: vm)
        // The next try follows after a failure too.
        case .resumeGuest: run.spawn { [vmm = run.vmm] in try? await vmm.resume() }
        case .kill:
            run.note(.killed)
            // Its kernel may be handed back meanwhile.
            if let member = run.member { try await member.kernel.kill(member.member) }
            guard run.member == nil else { return }
            try await withWorkDeadline(RunCleanup.killLimit, "killing the VMM") { [supervisor] in
                try await supervisor.kill(run.vmm.handle.processName)
            }
        case .wake(let delay): vm.alarms.wake(after: delay)
        case .finish(let exit): try await cleanup.finish(run, exit)
        }
    }

    private func storeReadiness(
        _ state: Condition.State, reason: String, _ message: String, _ run: ActiveRun, stages: [TimelineStage] = []
    ) async throws {
        let condition = Condition(type: .ready, state: state, reason: reason, message: message, since: vm.clock.now())
        let trace = Mutex(String?.none)
        let machine = try await vm.store.recordProgress { [version = run.state.agentVersion] status in
            if state == .yes, let parent = status.trace.take() { trace.withLock { $0 = parent } }
            status.agentVersion = version
            status.conditions.set(condition)
            status.conditions.clear(.guestReachable)
            status.timeline += stages
        }
        if !stages.isEmpty { machine.reportStart(endedAt: condition.since, parent: trace.withLock { $0 }) }
        vm.alarms.wake(after: vm.settings.stableRun)
    }

    /// Records the first OOM kill of a run; later ones would let a guest flood the store.
    private func storeOOMKill(_ message: String) async throws {
        try await vm.store.updateStatus { [now = vm.clock.now()] status in
            guard status.condition(.outOfMemory) == nil else { return }
            status.conditions.set(
                Condition(type: .outOfMemory, state: .yes, reason: "OOMKilled", message: message, since: now))
        }
    }

    private func storeUnreachable(_ error: CoveyError) async throws {
        vm.logger.warning("guest agent not reachable", metadata: ["error": "\(error)"])
        try await vm.setCondition(.guestReachable, .no, reason: error.code.rawValue, error.description)
    }

    // MARK: Sessions

    private func connected(_ run: ActiveRun) async throws {
        guard let session = run.link.session else { return }
        let hello = session.hello
        let unfinished = hello.configured ? try await channels.unfinished(vm.id) : []
        agentTimer?.cancel()
        run.session = session
        hooks.announce(.connected(hello), of: run)
        noteAgent(hello, run)
        let found: VirtualMachine?
        do { found = try await ifFound { try await vm.store.current() } } catch {
            await abandon(session, run)
            throw error
        }
        guard let machine = found else { return }
        // A new daemon repeats a suspend at once. The guest is about to stop, and would leave the handshake waiting.
        if machine.spec.endsSuspended, run.state.isSaving || machine.status.isKept {
            return await abandon(session, run)
        }
        do {
            try await handshake(session, run, machine, unfinished: unfinished)
        } catch let error where !(error is FaultInjected) {
            let problem = CoveyError.wrapping(error)
            // The next session may succeed. This comes first, because the writes below may fail too.
            let isFrozen = hello.held || hello.configured && machine.mayHaveForeignIdentity
            if isFrozen || problem.isOutage || problem.code == .deadline { await abandon(session, run) }
            try await storeUnreachable(problem)
            guard !hello.configured || machine.status.needsIdentity, problem.isPermanent else { return }
            run.note(.setupFailed(problem))
            let isDeleted = try await operations.failCreation(problem)
            // Its workload will never start, and it must not keep its volumes and ports.
            guard !isDeleted, !hello.configured, run.state.stop == nil else { return }
            try await send(.stopRequested(.kill, because: .startFailed, grace: .zero), to: run)
        }
    }

    private func noteAgent(_ hello: GuestHello, _ run: ActiveRun) {
        let timings = hello.timings
        if run.state.agentConnectedAt == nil {
            vm.logger.debug(
                "guest agent connected",
                metadata: [
                    "agent": "\(timings.agentStarted?.text ?? "-")", "modules": "\(timings.modulesLoaded?.text ?? "-")",
                    "root": "\(timings.rootMounted?.text ?? "-")",
                ])
        }
        var startup: Duration?
        if let from = timings.agentStarted, let to = timings.rootMounted { startup = to - from }
        run.note(.agentConnected(version: hello.agentVersion.isEmpty ? nil : hello.agentVersion, startup: startup))
    }

    /// Configures a booted guest or resumes a configured one, and records its execs.
    private func handshake(
        _ session: any GuestSession, _ run: ActiveRun, _ machine: VirtualMachine, unfinished: [String]
    ) async throws {
        let hello = session.hello
        try vm.faults.reach("guest.reached")
        if let problem = hello.problem { throw problem }
        // A VM that was stopped while it booted never starts its workload.
        if !hello.configured, run.state.stop != nil { return run.repeatShutdown(on: vm) }
        if hello.configured, machine.spec.waitsInPool, !run.state.isServing {
            try await setup.warmUp(session, machine)
            return run.note(.warmedUp)
        }
        if run.state.isWarm { run.note(.claimed) }
        try await setup.awaitNetworking(of: machine)
        let workload = try await setup.workload(of: machine, hello.abilities)
        run.note(.awaits(workload.readiness))
        // This precedes the writes to the store: after one of them fails, the session stays in use.
        func recordMain() {
            if case .program = workload.purpose { run.record(channels.channel(vm.id, mainExecID), session) }
        }
        if hello.configured {
            try await setup.resume(session, run, machine)
            recordMain()
            // A guest that has just become a copy keeps only the detached execs of its source.
            if !machine.status.needsIdentity || !unfinished.isEmpty || hello.hasDetachedExecs {
                try await adoptExecs(session, run, unfinished: unfinished, isCopy: machine.status.needsIdentity)
            }
            try await send(.reconnected(isReady: hello.ready), to: run)
            try vm.faults.reach("guest.reconnected")
        } else {
            try await setup.configure(session, run, machine, workload)
            recordMain()
        }
        if machine.status.needsIdentity { try await vm.store.updateStatus { $0.needsIdentity = false } }
        guard hello.configured else { return }
        try await vm.clearCondition(.guestReachable, current: machine)
        run.repeatShutdown(on: vm)
    }

    private func abandon(_ session: any GuestSession, _ run: ActiveRun) async {
        run.session = nil
        await run.link.giveUp(session)
    }

    // MARK: Execs

    /// Must precede serving: a repeated request for an exec that has no channel yet would take it from its recorder.
    private func adoptExecs(_ session: any GuestSession, _ run: ActiveRun, unfinished: [String], isCopy: Bool)
        async throws
    {
        let execs = try await session.execs()
        for exec in execs where exec.id != mainExecID && !exec.id.hasPrefix(GuestShell.idPrefix) {
            if isCopy, run.recorder(of: exec.id) == nil {
                // A VM that was reverted has recorded how this exec went on after the snapshot.
                try await channels.remove(vm.id, exec.id)
                if let program = exec.program { try await channels.describe(vm.id, exec.id, as: program) }
            }
            run.record(channels.channel(vm.id, exec.id), session)
        }
        try await failExecs(unfinished.filter { id in !execs.contains { $0.id == id } })
    }

    private func failExecs(_ execs: [String]) async throws {
        for exec in execs {
            try await channels.channel(vm.id, exec).lose(
                "the guest agent has exited; the connection to this process is lost", code: 125)
        }
    }

    /// Lets the guest forget an exec whose output is on disk.
    private func acknowledge(_ recorded: ActiveRun.ExecRecorded, _ run: ActiveRun) async throws {
        run.removeRecorder(of: recorded.exec)
        if recorded.exec == mainExecID {
            run.note(.mainExited(recorded.code))
            try await vm.store.recordProgress { $0.exitCode = recorded.code }
            try vm.faults.reach("run.programEnded")
        }
        // In the background: a busy guest must not keep the worker from a stop or a deletion.
        run.spawn { [session = run.session, logger = vm.logger] in
            do { try await session?.acknowledge(recorded.exec) } catch {
                logger.debug("exec not acknowledged", metadata: ["exec": "\(recorded.exec)", "error": "\(error)"])
            }
        }
    }
}

extension CoveyError {
    /// Whether another session with the same guest would fail in the same way.
    fileprivate var isPermanent: Bool {
        switch code {
        case .invalid, .notFound, .conflict, .denied, .exhausted, .unsupported, .corrupt, .failure, .internalError: true
        case .unavailable, .unauthenticated, .deadline, .cancelled, .outcomeUnknown: false
        }
    }
}

extension MachineSpec {
    fileprivate var waitingFor: String {
        switch ready {
        case .probe: "not ready yet: \(readyProbe?.action.description ?? "the probe") has not succeeded"
        case .image: "waiting for the init system to finish starting"
        case .booted, .agent: "waiting for the guest agent"
        }
    }
}
