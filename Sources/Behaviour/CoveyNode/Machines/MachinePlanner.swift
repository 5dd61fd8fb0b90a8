package import CoveyModel

/// What a worker knows of its machine's run on this host.
package enum RunPresence: Hashable, Sendable {
    /// No VMM of this machine is there.
    case none
    /// Its VMM answers; `unwell` is what its check of health says, `ending` that its guest goes down or its program has
    /// ended.
    case alive(paused: Bool, unwell: Bool = false, ending: Bool = false)
    /// Its VMM is there and does not answer.
    case unresponsive
}

/// The next thing to do for a machine.
package enum MachineAction: Hashable, Sendable {
    /// All is as wanted.
    case nothing
    /// Nothing until then: a restart waits for its back-off.
    case wait(until: Timestamp)
    /// Copy the disk that the machine begins with.
    case copyDisk
    /// Begin a run.
    case start(StartReason)
    /// The wish for a run is fulfilled by the one that is there.
    case acknowledgeStart
    /// End the run.
    case stop(StopMode, because: RunEnd = .stopped)
    /// Keep the memory, so that a start can go on with it.
    case suspend
    /// Make its memory and disk what copies of it begin with.
    case fork
    /// Stop the CPUs.
    case pause
    /// Let the CPUs go.
    case resume
    /// There is no run and none is wanted: say so.
    case settle
    /// The machine has stopped for good and was made with `--rm`: want it deleted.
    case markForDeletion
    /// The machine's time to live is over: want it deleted.
    case expire
    /// Take everything of it away.
    case delete
}

/// Why a run begins.
package enum StartReason: String, Hashable, Sendable {
    /// The user asked.
    case requested
    /// The restart policy says so.
    case policy
    /// The guest rebooted.
    case reboot
    /// A start was interrupted before the guest ran.
    case interrupted
    /// The host has booted again.
    case boot
    /// It goes on with what was kept, since nobody wants its end.
    case kept
}

extension VirtualMachine {
    /// Whether it has ended, and no restart follows by itself.
    package func isOver(at now: Timestamp) -> Bool {
        guard status.phase == .stopped || status.phase == .failed else { return false }
        switch MachinePlanner().next(spec, status, presence: .none, now: now) {
        case .nothing, .settle, .markForDeletion, .expire, .delete: return true
        case .wait, .copyDisk, .start, .acknowledgeStart, .stop, .suspend, .fork, .pause, .resume: return false
        }
    }

    /// Whether it has ended, and its node has nothing to do for it until it is changed. A restore waits for a start.
    func isAtRest(at now: Timestamp) -> Bool {
        status.isDown && MachinePlanner().next(spec, status, presence: .none, now: now) == .nothing
            && activities.allSatisfy { $0 == .restore } && !spec.isHighlyAvailable
    }
}

/// Decides what to do for a machine from what is wanted and what was seen: a pure function, without clock and I/O.
package struct MachinePlanner: Sendable {
    /// How restarts by policy are spaced.
    package var backoff: Backoff

    /// A planner with a back-off.
    package init(backoff: Backoff = Backoff()) { self.backoff = backoff }

    /// The next action.
    ///
    /// - Parameter leavesTrash: Whether its deletion keeps its root disk.
    package func next(
        _ spec: MachineSpec, _ status: MachineStatus, presence: RunPresence, now: Timestamp, leavesTrash: Bool = false
    ) -> MachineAction {
        if spec.deleting {
            let mode = spec.ending(status, leavesTrash: leavesTrash)
            guard case .alive = presence, mode != .powerOff else { return .delete }
            return .stop(mode)
        }
        if let instant = spec.expiresAt, now >= instant { return .expire }
        return planLife(spec, status, presence: presence, now: now)
    }

    /// The next action for a machine that is not to be deleted, however long it was to live.
    package func planLife(
        _ spec: MachineSpec, _ status: MachineStatus, presence: RunPresence, now: Timestamp
    ) -> MachineAction {
        switch presence {
        case .none:
            if spec.source != nil && status.copiedFrom == nil { return .copyDisk }
            return withoutRun(spec, status, now: now)
        case .unresponsive:
            // There is no way to reach the guest.
            if spec.hold != nil { return .stop(.powerOff, because: .hostDown) }
            let leave = spec.wanted == .stopped || spec.restartRequest > status.observedRestart
            return leave ? .stop(.powerOff) : .nothing
        case .alive(let paused, let unwell, let ending):
            let action = withRun(spec, status, paused: paused, unwell: unwell, ending: ending)
            // What is wanted of the machine itself comes first.
            guard action == .nothing, !ending, let fork = spec.fork,
                spec.wanted == .running || spec.wanted == .paused && fork.isSnapshot && spec.pool == nil
            else { return action }
            let isDone = status.forked?.template == fork.template || status.forking == fork.template
            return isDone ? action : .fork
        }
    }

    private func withRun(
        _ spec: MachineSpec, _ status: MachineStatus, paused: Bool, unwell: Bool, ending: Bool
    ) -> MachineAction {
        let mode = spec.ending(status)
        // What is kept goes on in the next run: this one is over.
        if status.isKept { return .stop(mode, because: status.suspended?.template == nil ? spec.end : .suspended) }
        if spec.endsSuspended { return .suspend }
        if spec.hold != nil { return .stop(mode, because: spec.end) }
        if spec.restartRequest > status.observedRestart { return .stop(mode) }
        switch spec.wanted {
        case .stopped: return .stop(mode)
        case .paused: if !paused { return .pause }
        case .running: if paused { return .resume }
        }
        // Nobody asks for a run that is about to end: the next one begins when it is over.
        if spec.startRequest > status.observedStart { return ending ? .nothing : .acknowledgeStart }
        let isRestarted = unwell && !paused && spec.wanted == .running && spec.health?.action == .restart
        return isRestarted ? .stop(mode, because: .unhealthy) : .nothing
    }

    private func withoutRun(_ spec: MachineSpec, _ status: MachineStatus, now: Timestamp) -> MachineAction {
        let ended = status.phase == .stopped || status.phase == .failed
        // Nobody asked for an end: whatever is wanted is wanted of the machine as it was.
        if status.suspended?.template != nil { return ended ? .start(.kept) : .start(.interrupted) }
        // The task gets another VM if it needs one.
        if ended && spec.task != nil { return .markForDeletion }
        if spec.hold != nil {
            if !ended { return .settle }
            guard status.suspended == nil else { return .nothing }
            return spec.removeWhenStopped && status.runGeneration > 0 && !spec.isProtected ? .markForDeletion : .nothing
        }
        // What it waited with in its pool is gone: another one is made.
        if ended && spec.pool != nil { return .markForDeletion }
        switch spec.wanted {
        case .stopped:
            if !ended { return .settle }
            guard status.suspended == nil else { return .nothing }
            return spec.removeWhenStopped && status.runGeneration > 0 && !spec.isProtected ? .markForDeletion : .nothing
        case .running, .paused:
            if spec.startRequest > status.observedStart || spec.restartRequest > status.observedRestart {
                return .start(.requested)
            }
            guard ended else { return .start(.interrupted) }
            guard let end = status.lastEnd else { return .nothing }
            if end == .rebooted { return .start(.reboot) }
            // The suspend was taken back when the memory was kept already.
            if status.suspended != nil, end == .stopped || end == .suspended { return .start(.kept) }
            if end == .hostDown && (!spec.removeWhenStopped || status.suspended != nil) {
                return spec.onHostShutdown == .stayDown || spec.staysDownByPolicy(status) ? .nothing : .start(.boot)
            }
            // The guard kills an HA VM whose node is cut off, also while it starts.
            let mayBeFenced =
                spec.isHighlyAvailable
                && (end == .vmmDied || end == .startFailed && status.restarts < RestartPolicy.unhealthyLimit)
            if mayBeFenced || spec.restart.restarts(after: end, exitCode: status.exitCode, restarts: status.restarts) {
                let endedAt = status.endedAt ?? now
                let due = endedAt.advanced(by: backoff.delay(attempt: status.restarts))
                // An end in the future means that the clock was set back, which must not lengthen the back-off.
                return endedAt <= now && now < due ? .wait(until: due) : .start(.policy)
            }
            // A start that cannot go on with what is kept leaves it.
            guard status.suspended == nil else { return .nothing }
            return spec.removeWhenStopped && !spec.isProtected ? .markForDeletion : .nothing
        }
    }
}

extension MachineSpec {
    /// What becomes of a run that is not to go on.
    fileprivate var end: RunEnd {
        if wanted != .stopped && hold != nil { return .hostDown }
        return suspends ? .suspended : .stopped
    }
}
