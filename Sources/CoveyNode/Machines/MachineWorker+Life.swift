internal import CoveyModel
internal import CoveyNetwork
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// What a machine's life wants at its time: an end, a stop for want of use, a start with its host.
extension MachineWorker {
    private static let expiring = "Expiring"
    private static let idle = "Idle"

    /// Looks again at an instant of the measuring clock, at the latest.
    func wakeLife(at instant: Duration) { nextLife = min(nextLife ?? instant, instant) }

    /// Sets the alarm that this turn's ``wakeLife(at:)`` come to.
    func setLifeAlarm() {
        guard let instant = nextLife else {
            lifeAlarm?.task.cancel()
            lifeAlarm = nil
            return
        }
        let now = host.clock.uptime()
        if let alarm = lifeAlarm, alarm.at == instant, instant > now { return }
        lifeAlarm?.task.cancel()
        let (clock, mailbox) = (host.clock, mailbox)
        let task = Task {
            do { try await clock.sleep(max(instant - now, .milliseconds(1))) } catch { return }
            mailbox.post(.look)
        }
        lifeAlarm = (instant, task)
    }

    /// Does what a machine's life wants now. Idempotent.
    func followLife(_ machine: VirtualMachine) async throws {
        run?.pauseRefused = nil
        if machine.spec.hold == nil { run?.suspendRefused = nil }
        if machine.spec.deleting { return }
        if machine.spec.startAtBoot, !host.bootID.isEmpty, machine.status.bootID != host.bootID {
            try await host.repositories.machines.updateStatus(id) { [boot = host.bootID] in $0.bootID = boot }
        }
        try await followExpiry(machine)
        try await followIdle(machine)
        try await followSchedule(machine)
    }

    // MARK: time to live

    /// Wants a machine whose time is over deleted. One that may not be is said once, and goes on.
    func expire(_ machine: VirtualMachine) async throws -> Bool {
        do {
            _ = try await host.repositories.machines.updateSpec(id) { [now = host.clock.now()] spec in
                // Somebody may have given it more time.
                guard let instant = spec.expiresAt, now >= instant else { return }
                guard !spec.protected else {
                    throw CoveyError(.conflict, "it is protected against deletion", remedy: "covey vm protect --off")
                }
                spec.wanted = .stopped
                spec.deleting = true
            }
            try host.faults.reach("expire.recorded")
        } catch let error as CoveyError where error.code == .conflict || error.code == .denied {
            expiryRefused = true
            try await say(
                machine, Self.expiring, "Refused", "its time to live is over, and it is kept: \(error.message)")
        }
        return true
    }

    private func followExpiry(_ machine: VirtualMachine) async throws {
        guard let instant = machine.spec.expiresAt else { return try await unsay(machine, Self.expiring) }
        let (now, uptime) = (host.clock.now(), host.clock.uptime())
        guard now < instant else {
            // It has passed since this turn began.
            if !expiryRefused { mailbox.post(.look) }
            return
        }
        let left = instant.since(now)
        guard left <= MachineLife.expiryWarning else {
            wakeLife(at: uptime + left - MachineLife.expiryWarning)
            return try await unsay(machine, Self.expiring)
        }
        wakeLife(at: uptime + left)
        try await say(machine, Self.expiring, "TTL", "its time to live is over at \(instant): it is deleted then")
    }

    // MARK: idle

    private func followIdle(_ machine: VirtualMachine) async throws {
        guard let milliseconds = machine.spec.idleStopMilliseconds, let active = run, active.serving,
            !active.isGoingDown, machine.spec.wanted != .stopped, machine.spec.hold == nil
        else {
            run?.idle = nil
            return
        }
        let limit = Duration.milliseconds(milliseconds)
        let now = host.clock.uptime()
        var meter = active.idle ?? IdleMeter(at: now)
        defer { if let due = run?.idle?.dueAt { wakeLife(at: due) } }
        if meter.dueAt - now > IdleMeter.interval(limit) { meter.hasten(at: now) }
        guard now >= meter.dueAt else {
            run?.idle = meter
            return
        }
        guard !active.paused, let sample = await sample(active) else {
            meter.skip(at: now, limit: limit)
            run?.idle = meter
            return
        }
        guard run?.generation == active.generation else { return }
        let unused = meter.take(sample, limit: limit)
        run?.idle = meter
        try await note(machine, unusedFor: unused, limit: limit)
        if unused >= limit { try await stopUnused(machine, limit) }
    }

    private func sample(_ active: ActiveRun) async -> IdleMeter.Sample? {
        guard let vmm = active.vmm as? any MeasuredVMM else { return nil }
        do {
            let used = try await withDeadline(.seconds(5), "asking the VMM what it uses") { try await vmm.figures() }
            let through = try await networks.figures(of: id)
            return IdleMeter.Sample(
                at: host.clock.uptime(), cpu: used.cpuTime,
                bytes: (through?.receivedBytes ?? 0) &+ (through?.sentBytes ?? 0), visits: host.visits.count(id))
        } catch {
            logger.debug("nobody knows whether the machine is used", metadata: ["error": "\(error)"])
            return nil
        }
    }

    /// Stores when it was used last, where that is a good deal later than what is stored.
    private func note(_ machine: VirtualMachine, unusedFor unused: Duration, limit: Duration) async throws {
        let used = host.clock.now().advanced(by: .zero - unused)
        let grain = max(IdleMeter.interval(limit), limit / 10)
        if let stored = machine.status.lastActivity, used.since(stored) < grain { return }
        try await host.repositories.machines.updateStatus(id) { $0.lastActivity = used }
    }

    private func stopUnused(_ machine: VirtualMachine, _ limit: Duration) async throws {
        try await say(machine, Self.idle, "Unused", "it was not used for \(limit.text), and is stopped")
        try host.faults.reach("idle.recorded")
        _ = try await host.repositories.machines.updateSpec(id) { spec in
            guard spec.wanted != .stopped, let now = spec.idleStopMilliseconds, .milliseconds(now) <= limit else {
                return
            }
            spec.wanted = .stopped
            spec.forceStop = false
        }
        mailbox.post(.look)
    }

    // MARK: boot

    /// The boot in which the VMM of the stored handle was started; nil where there is none.
    var bootOfHandle: String? {
        guard case .handle(let handle) = HandleFile.read(host.layout.handle(id)) else { return nil }
        return handle.process.bootID.isEmpty ? nil : handle.process.bootID
    }

    /// The first look at a machine by this daemon: where the host has booted since, what was held is wanted again, and
    /// what is started with its host is started. Idempotent.
    func meetBoot(handle: String?) async throws {
        let machine: VirtualMachine
        do { machine = try await host.repositories.machines.get(id) } catch let error as CoveyError
            where error.code == .notFound
        { return }
        let (boot, known) = (host.bootID, machine.status.bootID ?? handle)
        guard !boot.isEmpty, !machine.spec.deleting else { return }
        let isNew = known.map { $0 != boot } ?? false
        guard isNew || machine.spec.hold.map({ $0.boot != boot }) ?? false else { return }
        let isOver = machine.comesNotBack
        let observed = machine.status.observedStart
        _ = try await host.repositories.machines.updateSpec(id) { spec in
            if let hold = spec.hold, hold.boot != boot { spec.hold = nil }
            guard isNew, spec.startAtBoot, spec.pool == nil else { return }
            if spec.wanted == .stopped {
                spec.wanted = .running
                spec.startRequest += 1
            } else if isOver && spec.startRequest <= observed {
                spec.startRequest += 1
            }
        }
        try host.faults.reach("boot.wanted")
        guard isNew else { return }
        try await host.repositories.machines.updateStatus(id) { $0.bootID = boot }
    }

    // MARK: conditions

    func say(_ machine: VirtualMachine, _ type: String, _ reason: String, _ message: String) async throws {
        let known = machine.status.conditions.first { $0.type == type }
        if let known, known.state == .yes, known.reason == reason, known.message == message { return }
        try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            status.conditions.set(Condition(type: type, state: .yes, reason: reason, message: message, since: now))
        }
    }

    func unsay(_ machine: VirtualMachine, _ type: String) async throws {
        guard machine.status.conditions.contains(where: { $0.type == type }) else { return }
        try await host.repositories.machines.updateStatus(id) { $0.conditions.clear(type) }
    }
}

extension VirtualMachine {
    /// Whether it has ended, and does not come back because its host does.
    fileprivate var comesNotBack: Bool {
        guard status.phase == .stopped || status.phase == .failed else { return false }
        return status.lastEnd != .hostDown || spec.onHostShutdown == .stayDown
    }
}
