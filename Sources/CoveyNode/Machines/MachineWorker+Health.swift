internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Whether a machine is well: its agent asks and says what that comes to, and the worker asks whether the agent is there.
extension MachineWorker {
    private static let condition = "Healthy"
    /// Written at most so often, whatever a guest says.
    private static let restraint = Duration.seconds(1)
    /// How long an agent may take to say that it is there, at least: an emulated guest that is busy is slow.
    private static let patience = Duration.seconds(5)

    /// Does what follows from the check that a machine has now. Idempotent, and beside the worker's turn where it waits.
    func followHealth(_ machine: VirtualMachine) async throws {
        guard let active = run, !active.isGoingDown else { return }
        guard let check = machine.spec.health else {
            guard active.health.check != nil || machine.status.conditions.contains(Self.condition) else { return }
            active.health.cancel()
            run?.health = RunHealth()
            if let session = active.session, session.hello.abilities.contains(.health) { tell(session, nil) }
            try await host.repositories.machines.updateStatus(id) { $0.conditions.clear(Self.condition) }
            return
        }
        if active.health.check?.probe != check.probe {
            active.health.pulse?.cancel()
            run?.health.said = nil
            run?.health.misses = 0
            run?.health.isUnwell = false
            // What is said of a run that was adopted holds until its agent says it again.
            run?.health.isNews = active.health.check != nil || !machine.status.conditions.contains(Self.condition)
            run?.health.pulse = pulse(check.probe, generation: active.generation)
        }
        run?.health.check = check
        if let session = active.session, active.serving, session.hello.abilities.contains(.health),
            active.health.told != check.probe
        {
            run?.health.told = check.probe
            tell(session, check.probe)
        }
        if run?.health.isNews == true { try await showHealth() }
    }

    /// The guest says what its probe has come to.
    func heard(_ health: GuestHealth) {
        run?.health.said = health
        run?.health.misses = 0
        run?.health.isNews = true
    }

    /// Whether the agent answered.
    func felt(answered: Bool) {
        guard let active = run, !active.paused else { return }
        let wasSilent = active.health.isSilent
        run?.health.misses = answered ? 0 : min(active.health.misses + 1, 1000)
        if run?.health.isSilent != wasSilent { run?.health.isNews = true }
    }

    /// Writes what is known, unless that was done a moment ago.
    func showHealth() async throws {
        guard let active = run, let check = active.health.check else { return }
        let now = host.clock.uptime()
        if let shown = active.health.shownAt, now - shown < Self.restraint {
            return wakeLife(at: shown + Self.restraint)
        }
        run?.health.shownAt = now
        run?.health.isNews = false
        let (state, reason, message) = verdict(active, check)
        run?.health.isUnwell = state == .no
        try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            status.conditions.set(
                Condition(type: Self.condition, state: state, reason: reason, message: message, since: now))
        }
        if state == .no { try host.faults.reach("health.recorded") }
    }

    private func verdict(_ active: ActiveRun, _ check: HealthCheck) -> (Condition.State, String, String) {
        if active.health.isSilent {
            return (.no, "AgentSilent", "the guest agent has not answered \(check.probe.failures) times in a row")
        }
        if let session = active.session, !session.hello.abilities.contains(.health) {
            return (.unknown, "AgentTooOld", "the guest agent is too old to look: restart the machine")
        }
        guard let said = active.health.said else {
            return (.unknown, "Starting", "\(check.probe.action) has not been judged yet")
        }
        let sentence = said.sentence
        return said.isWell
            ? (.yes, "ProbeSucceeds", sentence.isEmpty ? "\(check.probe.action) succeeds" : sentence)
            : (.no, "ProbeFails", sentence)
    }

    /// Tells the guest what to ask, until it has taken it or its session is over.
    private func tell(_ session: any GuestSession, _ probe: Probe?) {
        run?.health.telling?.cancel()
        run?.health.telling = Task { [logger, clock = host.clock] in
            while !Task.isCancelled {
                do {
                    return try await withDeadline(Self.patience, "telling the guest what health is") {
                        try await session.setHealth(probe)
                    }
                } catch {
                    logger.debug("the guest did not take its probe", metadata: ["error": "\(error)"])
                }
                do { try await clock.sleep(Self.patience) } catch { return }
            }
        }
    }

    /// Asks the agent, as often as it asks its probe, whether it is there.
    private func pulse(_ probe: Probe, generation: Int64) -> Task<Void, Never> {
        Task { [weak self, mailbox, clock = host.clock] in
            while !Task.isCancelled {
                do { try await clock.sleep(.milliseconds(probe.periodMilliseconds)) } catch { return }
                guard let answered = await self?.askAgent(generation, within: .milliseconds(probe.timeoutMilliseconds))
                else { continue }
                mailbox.post(.pulse(generation, answered: answered))
            }
        }
    }

    /// Whether the agent answers; nil where it does not have to.
    private func askAgent(_ generation: Int64, within limit: Duration) async -> Bool? {
        guard let active = run, active.generation == generation, !active.paused, !active.isGoingDown else { return nil }
        // A machine that boots has the time that a start may take.
        guard active.serving || host.clock.uptime() - active.begunAt > host.settings.readyLimit else { return nil }
        guard let session = active.session else { return false }
        let isThere: Bool
        do {
            try await withDeadline(max(limit, Self.patience), "the guest agent's sign of life") {
                try await session.ping()
            }
            isThere = true
        } catch {
            isThere = false
        }
        // A machine that stood still meanwhile could not answer.
        guard let now = run, now.generation == generation, now.stoodStill == active.stoodStill, !now.paused else {
            return nil
        }
        return isThere
    }
}

extension [Condition] {
    /// Whether there is one of a type.
    fileprivate func contains(_ type: String) -> Bool { contains { $0.type == type } }
}
