internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Examines what an earlier daemon or a failed step left: each run is adopted, cleaned up or quarantined.
struct Recovery {
    /// An error of the VMM, as opposed to one of the store, which uses the same codes.
    private struct VMMFailure: Error { let cause: CoveyError }

    private static let adoptLimit = Duration.seconds(15)

    let vm: MachineContext
    let runner: RunSupervisor
    let cleanup: RunCleanup
    let saved: SavedMemory
    let operations: OperationsHook
    let boot: HostBootHook
    let arrival: Arrival
    let revert: VolumeRevert
    let early: EarlyOperations
    let drivers: Drivers
    let kernels: SharedKernels
    let supervisor: any ProcessSupervisor

    func recoverIfNeeded() async throws {
        guard vm.slot.state.needsRecovery else { return }
        defer {
            vm.slot.update { $0.hasTriedRecovery = true }
            vm.slot.changes.notify()
        }
        do { try await arrival.complete() } catch let error as CoveyError where error.code == .notFound {
            try await operations.failAllButDeletion(error)
            throw error
        }
        try await revert.recover()
        for operation in early.take(vm.id) { try await operations.track(operation) }
        let bootID = bootIDOfHandle
        // An earlier attempt may have adopted the run and failed afterwards.
        if vm.run == nil { try await recoverRun() }
        try await boot.handleReboot(bootIDOfHandle: bootID)
        vm.slot.update { $0.needsRecovery = false }
    }

    /// Tries again to adopt a VMM that did not respond.
    func retryAdoption() async throws {
        guard vm.slot.presence == .unresponsive, case .handle = storedHandle else { return }
        try await recoverRun()
    }

    private var storedHandle: HandleFile.Content { HandleFile.read(vm.layout.handle(vm.id)) }

    private var bootIDOfHandle: String? {
        guard case .handle(let handle) = storedHandle, !handle.process.bootID.isEmpty else { return nil }
        return handle.process.bootID
    }

    private func recoverRun() async throws {
        // A VMM is adopted and resumed only on a fresh read.
        if fileExists(vm.layout.handle(vm.id)) { vm.store.expire() }
        guard let machine = try await ifFound({ try await vm.store.current() }) else { return }
        let status = machine.status
        if status.suspended == nil { try await saved.remove() }
        guard status.runGeneration > 0, status.phase != .deleting else { return }
        if status.phase == .stopping, status.lastEnd != nil {
            // The end was stored, and the cleanup interrupted.
            try await cleanup.cleanUp(status.runGeneration)
            return try await cleanup.conclude()
        }
        if let ended = cleanup.unrecorded, ended.generation == status.runGeneration, !status.phase.holdsNothing {
            return try await cleanup.finish(ended)
        }
        try await discardHandleOfEarlierBoot(status)
        switch storedHandle {
        case .handle(let handle): try await adopt(handle, machine)
        case .unreadable(let reason): try await quarantineHandle(reason)
        case .none: try await recoverWithoutHandle(machine)
        }
    }

    /// A handle is not flushed, so a power cut may leave a part of it, or that of an earlier run.
    private func discardHandleOfEarlierBoot(_ status: MachineStatus) async throws {
        switch storedHandle {
        case .none: return
        case .handle(let handle): if handle.runGeneration >= status.runGeneration { return }
        case .unreadable: break
        }
        guard isFromEarlierBoot(status) else { return }
        let processes = try await supervisor.processes()
        if processes.contains(where: { $0.name.hasPrefix("vm-\(vm.id)-") && $0.end == nil }) { return }
        try await vm.pool.run { [path = vm.layout.handle(vm.id)] in try removeFile(path) }
    }

    private func isFromEarlierBoot(_ status: MachineStatus) -> Bool {
        guard let boot = status.bootID, !boot.isEmpty, !vm.node.bootID.isEmpty else { return false }
        return boot != vm.node.bootID
    }

    private func adopt(_ handle: MachineHandle, _ machine: VirtualMachine) async throws {
        guard handle.runGeneration == machine.status.runGeneration, handle.machine == vm.id else {
            return try await quarantineHandle("it belongs to run \(handle.runGeneration) of vm \(handle.machine)")
        }
        let driver = try drivers.named(handle.driver)
        do {
            let member = try await callVMM { [kernels] in try await kernels.adopt(handle) }
            let vmm: any RunningVMM =
                if let member, !member.member.isFirst { member } else {
                    try await callVMM { try await driver.adopt(handle) }
                }
            do {
                let isPaused = try await reconcile(member.flatMap { $0.kernel.isOpen ? $0 : nil } ?? vmm, machine)
                // Last, so that a failed adoption leaves no run behind and is repeated from its start.
                vm.slot.update { $0.isUnresponsive = false }
                let run = runner.attach(vmm, generation: handle.runGeneration, isPaused: isPaused)
                if let member, member.member.isFirst { run.share(as: member) }
            } catch {
                await vmm.detach()
                throw error
            }
        } catch let failure as VMMFailure {
            if failure.cause.code == .notFound { return try await finishLost(machine, handle.processName) }
            try await quarantine("VMMUnresponsive", "the VMM is running but not responding: \(failure.cause)")
            vm.alarms.wake(after: .seconds(10))
        }
    }

    private func callVMM<T: Sendable>(_ call: @escaping @Sendable () async throws -> T) async throws -> T {
        do {
            return try await withWorkDeadline(Self.adoptLimit, "adopting the VMM", operation: call)
        } catch {
            try Task.checkCancellation()
            throw VMMFailure(cause: CoveyError.wrapping(error))
        }
    }

    /// Resumes or pauses an adopted VMM as the spec asks, and stores its status. Returns whether it is paused.
    private func reconcile(_ vmm: any RunningVMM, _ machine: VirtualMachine) async throws -> Bool {
        // The next run restores the saved memory, so this one must not continue as well.
        if machine.status.isKept { return true }
        if let request = machine.spec.migration, request.isLive, let vmm = vmm as? any MigratingVMM {
            // The target must be unable to take over before the guest continues here.
            if machine.pendingMigration != nil {
                try await vm.failMigration(
                    request, CoveyError(.failure, "the daemon of the VM's node restarted", remedy: "try again"))
            }
            try await callVMM { try await vmm.abortSending() }
        }
        if machine.status.suspended != nil || machine.beginsAsCopy {
            // The VMM was launched but never resumed. A restored run has the tools disk of the run that was saved.
            let (path, tools) = (vm.layout.runRecord(vm.id), vm.layout.tools(vm.id))
            let boots = try await vm.pool.run { try RunRecord.read(path)?.tools != tools }
            try await vm.store.updateStatus { $0.consumeSavedState(of: machine, boots: boots) }
            try await saved.remove()
        }
        let pausable = machine.spec.wanted == .paused ? vmm as? any PausableVMM : nil
        let isPaused = pausable != nil
        try await callVMM { () async throws -> Void in
            if let pausable { try await pausable.pause() } else { try await vmm.resume() }
        }
        try await vm.store.markRunning(vmm.handle.runGeneration) { status in
            status.pid = vmm.handle.process.pid
            status.driver = vmm.handle.driver
            status.accel = vmm.handle.accelerator
            if status.phase == .preparing || status.phase == .stopping { status.phase = .unknown }
            if status.phase == .starting { try status.move(to: .running) }
            try status.move(to: isPaused ? .paused : .running)
            status.conditions.clear(.handle)
        }
        vm.logger.info("adopted", metadata: ["pid": "\(vmm.handle.process.pid)"])
        return isPaused
    }

    /// Ends a run whose VMM exited while no daemon was attached.
    private func finishLost(_ machine: VirtualMachine, _ processName: String) async throws {
        let process = try await supervisor.processes().first { $0.name == processName }
        let exit: ProcessExit? =
            switch process?.end {
            case .known(let known): known
            case .unknown, nil: nil
            }
        let bootID = bootIDOfHandle ?? machine.status.bootID ?? ""
        let hostRebooted = !bootID.isEmpty && !vm.node.bootID.isEmpty && bootID != vm.node.bootID
        let end = inferEnd(machine, exit, try await lastEvents(machine), hostRebooted: hostRebooted)
        try await vm.store.updateStatus { [now = vm.clock.now()] status in
            status.phase = .unknown
            try status.move(to: .stopping)
            status.lastEnd = end
            status.endedAt = now
            status.pid = nil
            if end == .vmmDied {
                let died = CoveyError(.failure, "the VMM \(exit.summary) while no daemon was attached")
                status.lastError = process?.isFenced == true ? .fenced : died
            }
        }
        try await cleanup.cleanUp(machine.status.runGeneration)
        try await cleanup.conclude()
    }

    private func inferEnd(
        _ machine: VirtualMachine, _ exit: ProcessExit?, _ events: [VMMEvent], hostRebooted: Bool
    ) -> RunEnd {
        if machine.status.isKept { return machine.spec.hold == nil ? .suspended : .hostDown }
        if machine.status.exitCode != nil { return .programExited }
        if machine.spec.wanted == .stopped { return .stopped }
        if hostRebooted || machine.spec.hold != nil { return .hostDown }
        if events.contains(.guestPoweredOff) { return .poweredOff }
        // The guest's announcement is lost, and most resets are reboots.
        if events.contains(.guestReset) { return .rebooted }
        return exit == .exited(0) ? .poweredOff : .vmmDied
    }

    private func lastEvents(_ machine: VirtualMachine) async throws -> [VMMEvent] {
        let handle = cleanup.handle(of: machine.status.runGeneration)
        guard let driver = try drivers.named(handle.driver) as? any RecollectingVMMDriver else { return [] }
        do {
            return try await withWorkDeadline(.seconds(5), "reading the VMM's last events") {
                try await driver.lastEvents(handle)
            }
        } catch {
            vm.logger.debug("cannot read the VMM's last events", metadata: ["error": "\(error)"])
            return []
        }
    }

    private func recoverWithoutHandle(_ machine: VirtualMachine) async throws {
        switch machine.status.phase {
        // A power cut may have undone both the handle and the phase that followed.
        case .starting where isFromEarlierBoot(machine.status):
            try await finishLost(machine, "vm-\(vm.id)-\(machine.status.runGeneration)")
        // The start was interrupted before the guest's first instruction, so it is undone.
        case .preparing, .starting, .scheduled, .pending: try await cleanup.cleanUp(machine.status.runGeneration)
        case .stopped, .failed, .deleting: break
        case .running, .paused, .stopping, .unknown:
            let name = "vm-\(vm.id)-\(machine.status.runGeneration)"
            if try await supervisor.processes().contains(where: { $0.name == name && $0.end == nil }) {
                try await quarantineHandle("it is missing")
            } else {
                try await finishLost(machine, name)
            }
        }
    }

    private func quarantineHandle(_ reason: String) async throws {
        try await quarantine("HandleUnreadable", "cannot use the VM's handle file: \(reason); the VM was left running")
    }

    /// Reports a VMM that cannot be adopted. It keeps running until a user stops the VM.
    private func quarantine(_ reason: String, _ message: String) async throws {
        vm.slot.update { $0.isUnresponsive = true }
        vm.logger.warning("VM quarantined", metadata: ["reason": "\(message)"])
        try await vm.store.updateStatus { [now = vm.clock.now()] status in
            if status.phase != .deleting { status.phase = .unknown }
            status.conditions.set(Condition(type: .handle, state: .no, reason: reason, message: message, since: now))
        }
    }
}
