internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Maintains the `Healthy` condition. The guest agent runs the probe, and this hook checks that the agent responds.
final class HealthHook: RunObserver, MessageHook, PreplanHook, ReconcileHook {
    private struct Heartbeat: WorkerMessage {
        /// Keeps the mailbox from merging heartbeats that a busy worker has not counted yet.
        let at: Duration
        let responded: Bool
    }

    private struct State {
        var check: HealthCheck?
        /// The probe that this session's agent was sent.
        var sentProbe: Probe?
        var report: GuestHealth?
        var missedHeartbeats = 0
        var storedAt: Duration?
        var isDirty = false
        var sender: Task<Void, Never>?
        var heartbeats: Task<Void, Never>?

        var isAgentSilent: Bool { check.map { missedHeartbeats >= $0.probe.failures } ?? false }
    }

    private static let condition = ConditionType.healthy
    /// Limits the writes that a guest can cause.
    private static let writeInterval = Duration.seconds(1)
    /// A busy emulated guest responds slowly.
    private static let minimumTimeout = Duration.seconds(5)

    private let vm: MachineContext
    private var state = State()

    init(_ vm: MachineContext) { self.vm = vm }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        switch milestone {
        case .attached: state = State()
        case .connected: state.sentProbe = nil
        case .configured, .thawed: break
        }
    }

    func handle(_ message: any WorkerMessage) {
        if case .health(let report)? = message as? GuestEvent {
            state.report = report
            state.missedHeartbeats = 0
            state.isDirty = true
        } else if let heartbeat = message as? Heartbeat, vm.run?.state.isPaused == false {
            let wasSilent = state.isAgentSilent
            state.missedHeartbeats = heartbeat.responded ? 0 : min(state.missedHeartbeats + 1, 1000)
            if state.isAgentSilent != wasSilent { state.isDirty = true }
        }
    }

    /// The condition is stored before the planner restarts an unhealthy VM.
    func preplan() async throws { try await storeIfDirty() }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard let run = vm.run, !run.state.isGoingDown else { return }
        let isStored = machine.status.condition(Self.condition) != nil
        guard let check = machine.spec.health else {
            if state.check != nil || isStored { try await disable(run) }
            return
        }
        if state.check?.probe != check.probe {
            state.heartbeats?.cancel()
            state.report = nil
            state.missedHeartbeats = 0
            run.note(.unhealthy(false))
            // An adopted run keeps its stored condition until the agent reports again.
            state.isDirty = state.check != nil || !isStored
            state.heartbeats = run.spawn { [vm] in await HealthHook.sendHeartbeats(check.probe, run, vm) }
        }
        state.check = check
        if let session = run.servingSession, state.sentProbe != check.probe { send(check.probe, session, run) }
        try await storeIfDirty()
    }

    private func disable(_ run: ActiveRun) async throws {
        state.sender?.cancel()
        state.heartbeats?.cancel()
        state = State()
        run.note(.unhealthy(false))
        if let session = run.session { send(nil, session, run) }
        try await vm.store.updateStatus { $0.conditions.clear(HealthHook.condition) }
    }

    private func send(_ probe: Probe?, _ session: any GuestSession, _ run: ActiveRun) {
        guard session.hello.abilities.contains(.health) else { return }
        state.sentProbe = probe
        state.sender?.cancel()
        state.sender = run.spawnRetrying("sending the health check", within: Self.minimumTimeout) {
            try await session.setHealth(probe)
        }
    }

    private func storeIfDirty() async throws {
        guard state.isDirty, let run = vm.run, let check = state.check else { return }
        let now = vm.clock.uptime()
        if let last = state.storedAt, now - last < Self.writeInterval {
            return vm.alarms.wake(by: last + Self.writeInterval)
        }
        state.storedAt = now
        state.isDirty = false
        let (health, reason, message) = verdict(run, check.probe)
        run.note(.unhealthy(health == .no))
        try await vm.setCondition(Self.condition, health, reason: reason, message)
        if health == .no { try vm.faults.reach("health.recorded") }
    }

    private func verdict(_ run: ActiveRun, _ probe: Probe) -> (Condition.State, reason: String, message: String) {
        if state.isAgentSilent {
            return (.no, "AgentSilent", "the guest agent did not respond \(probe.failures) times in a row")
        }
        if let session = run.session, !session.hello.abilities.contains(.health) {
            return (.unknown, "AgentTooOld", "the guest agent is too old to run health checks: restart the VM")
        }
        guard let report = state.report else { return (.unknown, "Starting", "\(probe.action) has no result yet") }
        guard report.isWell else { return (.no, "ProbeFails", report.sentence) }
        return (.yes, "ProbeSucceeds", report.sentence.isEmpty ? "\(probe.action) succeeds" : report.sentence)
    }

    private static func sendHeartbeats(_ probe: Probe, _ run: ActiveRun, _ vm: MachineContext) async {
        let timeout = max(.milliseconds(probe.timeoutMilliseconds), minimumTimeout)
        while !Task.isCancelled {
            do { try await vm.clock.sleep(.milliseconds(probe.periodMilliseconds)) } catch { return }
            let before = run.state
            // A booting VM gets the whole start timeout.
            guard !before.isPaused, !before.isGoingDown, before.isServing || run.age > vm.settings.readyLimit else {
                continue
            }
            let responded = await ping(run.session, within: timeout)
            // A VM that was paused in the meantime could not respond.
            let after = run.state
            if !after.isPaused, !run.isHeld, after.pausedFor == before.pausedFor {
                run.post(Heartbeat(at: vm.clock.uptime(), responded: responded))
            }
        }
    }

    private static func ping(_ session: (any GuestSession)?, within limit: Duration) async -> Bool {
        guard let session else { return false }
        do { try await withWorkDeadline(limit, "pinging the guest agent") { try await session.ping() } } catch {
            return false
        }
        return true
    }
}
