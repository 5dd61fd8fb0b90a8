// A sleep is a suspend that a connection or a session ends.
extension MachineSpec {
    /// Idle time after which it sleeps; nil is never.
    package var idle: Duration? { idleMilliseconds.map { .milliseconds($0) } }

    /// Whether it sleeps, or is being suspended for that.
    package var isAsleep: Bool {
        (sleeps || autoResumeMilliseconds != nil) && wanted == .stopped && suspends && !forceStop && !deleting
    }

    /// Whether a session has to look whether it sleeps.
    package var maySleep: Bool { idle != nil || sleeps || autoResumeMilliseconds != nil }

    /// Requests a sleep, unless something else is wanted of it.
    package mutating func sleep() {
        guard idle != nil, wanted == .running, hold == nil, !deleting else { return }
        wanted = .stopped
        stopMode = .graceful
        suspends = true
        startsCold = false
        sleeps = true
    }

    /// Ends a sleep, unless its host is shutting down.
    package mutating func wake(at now: Timestamp) {
        guard isAsleep, hold == nil else { return }
        wantStart(cold: false)
        guard let ttl = autoResumeMilliseconds else { return }
        restartTTL(.milliseconds(ttl), action: pendingTTL.map(\.action) ?? onExpiry, at: now)
    }

    /// Errors: ``ErrorCode/invalid`` or ``ErrorCode/unsupported`` with the reason why it cannot have its idle time.
    package func checkIdle() throws(CoveyError) {
        if let ttl = autoResumeMilliseconds { try MachineLife.check(.milliseconds(ttl), "auto_resume") }
        guard let idle else { return }
        try MachineLife.check(idle, "--idle")
        guard idleStop == nil else {
            throw CoveyError(.invalid, "a VM cannot have both --idle and --idle-stop", remedy: "omit one of them")
        }
        guard let obstacle = obstacleToSleep else { return }
        throw CoveyError(
            .unsupported, "the VM cannot be suspended, so it cannot have --idle: \(obstacle)",
            remedy: "omit --idle, or use --idle-stop")
    }

    private var obstacleToSleep: String? {
        if let share = shares.first(where: { !$0.mayBeCopied }) {
            return "the state of its shared directory \(share.hostPath) cannot be saved"
        }
        if driver == .cloudHypervisor { return "the cloud-hypervisor driver cannot save memory" }
        return kernelSharing?.targets.isEmpty == false ? "it runs in the kernel of another container" : nil
    }
}

extension MachineChange {
    /// Whether it concerns what saved memory fixes, so that a sleeping VM has to wake for it.
    package var needsWake: Bool {
        let hardware = cpus != nil || memory != nil || disk != nil || diskLimit != nil || networks != nil
        return hardware || !attach.isEmpty || !detach.isEmpty || !environment.isEmpty || !removedEnvironment.isEmpty
    }
}

extension VirtualMachine {
    /// Whether it sleeps, or is on its way back. Clients see it as running.
    package var isDormant: Bool {
        spec.isAsleep
            || spec.maySleep && spec.wanted == .running && status.suspended != nil && status.phase != .failed
    }

    /// The same for being idle only. A sandbox that resumes by itself is shown as paused.
    package var isIdleSleeper: Bool { isDormant && (spec.sleeps || spec.autoResumeMilliseconds == nil) }

    /// The same as ``MachineSpec/checkIdle()``, with what its current run shows.
    package func checkIdle() throws(CoveyError) {
        try spec.checkIdle()
        if spec.idle != nil { try checkOwnKernel(for: "--idle") }
    }

    /// Whether it sleeps and wakes together with another VM.
    package func sleeps(with other: VirtualMachine) -> Bool {
        guard let stack = metadata.labels.stackName, other.metadata.labels.stackName == stack else { return false }
        return other.metadata.id != metadata.id && other.metadata.tenant == metadata.tenant
            && (other.spec.idle != nil || other.spec.sleeps) && !other.spec.deleting
    }

    /// Whether it runs undisturbed, and nothing waits for it to become ready.
    package var canFallAsleep: Bool { isSteady && isReady }

    /// Whether it lets its stack sleep: it has been idle for long enough, or is not going to run.
    package func allowsSleep(at now: Timestamp) -> Bool {
        guard spec.wanted == .running, let idle = spec.idle else { return true }
        if status.phase.holdsNothing, status.phase != .pending { return !willRunAgain }
        return canFallAsleep && status.lastActivity.map { now.since($0) >= idle } == true
    }
}
