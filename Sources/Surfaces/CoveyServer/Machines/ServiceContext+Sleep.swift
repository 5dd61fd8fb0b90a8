internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

extension ServiceContext {
    /// Wakes a VM that sleeps for being idle, for a verb that needs its guest, and returns it as it is then. If it does
    /// not come back, the verb meets it as it is.
    func awake(_ machine: VirtualMachine) async throws -> VirtualMachine {
        guard machine.isDormant, machine.spec.sleeps || machine.spec.wanted == .running else { return machine }
        return try await waitForWake(of: requestWake(of: machine, at: nil))
    }

    /// Has a sleeping or suspended VM run again before its deletion, if a disk outlives that. A program may write what
    /// it has in memory only when it is stopped. Returns the revision to expect afterwards.
    @discardableResult
    func resume(_ machine: VirtualMachine, toEnd reason: DeletionReason, at expected: Revision? = nil) async throws
        -> Revision?
    {
        guard machine.needsResume(toEnd: reason), let woken = try await requestResume(of: machine, at: expected) else {
            return expected
        }
        let running: VirtualMachine = try await waitForWake(of: woken)
        // Its node starts a TTL that was paused.
        return expected.map { _ in Revision((machine.spec.pendingTTL == nil ? woken : running).metadata.revision) }
    }

    /// Has a sleeping or suspended VM run again, so that its programs learn of a stop. Returns why it has not.
    func resumeForStop(_ machine: VirtualMachine) async throws -> CoveyError? {
        guard machine.isDormant || machine.isSuspended, let woken = try await requestResume(of: machine, at: nil) else {
            return nil
        }
        let now: VirtualMachine = try await waitForWake(of: woken)
        guard now.isSuspended else { return nil }
        let name: String = machine.metadata.name
        let cause: String = now.status.phase == .failed ? now.status.lastError?.message ?? "" : "it waits for room"
        return CoveyError(
            .conflict, "vm \(name) stays suspended, since it cannot resume for its stop: \(cause)",
            remedy: "repeat the stop later, or discard its memory: covey vm start --cold \(name)",
            resource: ResourceReference("vm", name))
    }

    /// Nil if its node cannot carry that out.
    private func requestResume(of machine: VirtualMachine, at expected: Revision?) async throws -> VirtualMachine? {
        guard machine.spec.hold == nil, let node = machine.status.node, try await silent(among: [node]).isEmpty else {
            return nil
        }
        let hasFailed: Bool = machine.status.phase == .failed
        return try await repositories.machines.updateSpec(machine.metadata.id, expected: expected) { spec in
            // One whose resume has failed still wants to run.
            if hasFailed, spec.hold == nil { spec.wanted = .stopped }
            spec.resumeForStop()
        }.machine
    }

    private func waitForWake(of woken: VirtualMachine) async throws -> VirtualMachine {
        do {
            return try await withWorkDeadline(.seconds(20), "waking vm \(woken.metadata.name)") {
                try await self.wait(for: woken) { now in
                    guard now.spec.wanted == .running else { return true }
                    guard now.status.observedStart >= now.spec.startRequest else { return false }
                    return now.status.phase == .failed
                        || now.status.suspended == nil && (now.isReady || now.status.phase == .stopped)
                }
            }
        } catch let error as CoveyError where error.code == .deadline {
            return try await repositories.machines.get(woken.metadata.id)
        }
    }

    /// The same as ``awake(_:)``, for a change that expects a revision. Returns the revision to expect after the wake.
    func wake(_ machine: VirtualMachine, at expected: Revision?) async throws -> Revision? {
        guard machine.spec.sleeps else { return expected }
        let woken = try await requestWake(of: machine, at: expected)
        _ = try await awake(woken)
        return expected.map { _ in Revision(woken.metadata.revision) }
    }

    private func requestWake(of machine: VirtualMachine, at expected: Revision?) async throws -> VirtualMachine {
        try await repositories.machines.updateSpec(machine.metadata.id, expected: expected) {
            [now = repositories.now()] in
            if $0.sleeps { $0.wake(at: now) }
        }.machine
    }
}

extension VirtualMachine {
    /// Whether its memory is saved by a suspend or a sleep.
    var isSuspended: Bool { status.suspended != nil && status.suspended?.template == nil }
}
