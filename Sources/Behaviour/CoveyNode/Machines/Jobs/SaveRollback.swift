internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Lets a VM keep running after a suspend, fork or snapshot has failed, and reports the failure.
struct SaveRollback {
    private static let expiryRetry = Duration.seconds(300)

    let vm: MachineContext
    let saved: SavedMemory
    let templates: Templates
    let snapshots: SnapshotRecorder
    let operations: OperationsHook

    /// Fails the request that the spec has now, which may have changed during the save.
    func failSave(_ error: CoveyError) async throws {
        let machine = try await vm.store.load()
        if let request = machine.pendingFork, !machine.spec.endsSuspended {
            try await failFork(request, error)
        } else {
            try await failSuspend(machine, error)
        }
    }

    func failFork(_ request: ForkRequest, _ error: CoveyError) async throws {
        vm.logger.warning("fork or snapshot failed", metadata: ["error": "\(error)"])
        try await continueRun()
        try await templates.remove(request.template)
        if request.isSnapshot { try await snapshots.fail(request, error) }
        try vm.faults.reach("fork.refused")
        try await vm.store.record(ForkOutcome(template: request.template, error: error))
    }

    func failSuspend(_ machine: VirtualMachine, _ error: CoveyError) async throws {
        vm.logger.warning("suspend failed", metadata: ["error": "\(error)"])
        try await saved.remove()
        vm.run?.note(.suspendFailed(error))
        reconnect()
        // The request to suspend has replaced the one to pause.
        let wasPaused = machine.status.phase == .paused && machine.spec.suspends && machine.spec.hold == nil
        if wasPaused || machine.spec.wanted == .paused { vm.run?.link.pause(true) } else { try await resumeGuest() }
        // During a host shutdown, the VM is stopped instead.
        if machine.spec.hold != nil { return }
        try await operations.refresh()
        // Only an expiry suspends without an operation. It has removed the TTL, so the VM would run without a limit.
        let retry = operations.hasSuspend ? nil : vm.clock.now().advanced(by: Self.expiryRetry)
        try await vm.store.updateSpec { spec in
            if spec.endsSuspended, spec.onExpiry == .suspend { spec.expiresAt = spec.expiresAt ?? retry }
            let wasSuspending = spec.suspends
            spec.cancelSuspend()
            if wasPaused, wasSuspending, spec.wanted == .running { spec.wanted = .paused }
        }
    }

    /// Resumes the guest in its VMM unless the VM is paused, and discards its own saved memory.
    func continueRun() async throws {
        reconnect()
        // The VMM is paused after every save, so only the phase tells whether the VM was before.
        if try await vm.store.current().status.phase == .paused {
            vm.run?.link.pause(true)
        } else {
            try await resumeGuest()
        }
        try await saved.remove()
    }

    private func reconnect() {
        vm.run?.session?.listen(true)
        vm.run?.link.pause(false)
    }

    private func resumeGuest() async throws {
        guard let run = vm.run else { return }
        try await withWorkDeadline(.seconds(10), "resuming the VM") { try await run.vmm.resume() }
        run.setPaused(false)
        guard let session = run.session, session.hello.abilities.contains(.hold) else { return }
        var request = GuestGoingOn(clock: vm.clock.now(), seed: vm.node.makeSeed())
        request.sharesMemory = try await run.sharesMemory()
        do {
            try await session.thaw(request, within: .seconds(10))
        } catch let error as CoveyError where error.code == .unavailable || error.code == .deadline {
            // A save may close the channel, and a guest that does not answer must not keep the failure from being reported.
            vm.logger.info("the next session will resume the guest's processes", metadata: ["error": "\(error)"])
            await run.link.giveUp(session)
        }
    }
}
