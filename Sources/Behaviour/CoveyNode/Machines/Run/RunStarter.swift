internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// Starts a run: stores the intent, launches the VMM paused, stores its handle, and only then resumes it.
final class RunStarter {
    /// The pauses between the retries add up to about nine seconds.
    private static let maximumRetries = 4

    private let vm: MachineContext
    private let hooks: Hooks
    private let runner: RunSupervisor
    private let saved: SavedMemory
    private let fork: ForkJob
    private let shares: ShareServers
    private let channels: ExecChannels
    private let operations: OperationsHook
    private let templateStart: TemplateStart
    private let preparation: StartPreparation
    private let seating: KernelSeating
    private var retries = 0
    /// The start that is waiting for another VM of its group, and when it fails.
    private var seatWait: (request: Int64, deadline: Duration)?

    init(
        _ vm: MachineContext, hooks: Hooks, runner: RunSupervisor, saved: SavedMemory, fork: ForkJob,
        shares: ShareServers, channels: ExecChannels, operations: OperationsHook, templateStart: TemplateStart,
        preparation: StartPreparation, seating: KernelSeating
    ) {
        self.seating = seating
        self.vm = vm
        self.hooks = hooks
        self.runner = runner
        self.saved = saved
        self.fork = fork
        self.shares = shares
        self.channels = channels
        self.operations = operations
        self.templateStart = templateStart
        self.preparation = preparation
    }

    /// Starts the VM, or undoes the attempt. Returns whether to plan again.
    func start(_ machine: VirtualMachine, _ reason: StartReason) async throws -> Bool {
        for hook in hooks.admission where try await !hook.admit(machine) { return false }
        // Saved memory has a kernel of its own, and no VM of its group has started since.
        if machine.status.suspended != nil, !machine.spec.startsCold {
            return try await start(machine, reason, KernelSeat())
        }
        var isSeated = false
        do {
            // A kernel is not kept waiting for an image or a volume.
            if machine.spec.kernelSharing != nil, !machine.beginsAsCopy,
                try await preparation.awaitInputs(of: machine) == nil
            {
                return false
            }
            let result = try await seating.withSeat(for: machine) { seat in
                isSeated = true
                seatWait = nil
                return try await start(machine, reason, machine.beginsAsCopy ? KernelSeat() : seat)
            }
            if result == nil { try waitForSeat(machine) }
            return result ?? false
        } catch let error where !isSeated && !error.stopsWorker {
            let problem = CoveyError.wrapping(error)
            if scheduleRetry(after: problem, undoFailed: false) { return false }
            try await channels.beginRun(vm.id)
            try await storePreparing(machine, reason)
            return try await storeFailure(machine, problem)
        }
    }

    private func waitForSeat(_ machine: VirtualMachine) throws {
        let now = vm.clock.uptime()
        let limit = vm.settings.readyLimit * 2
        let request = machine.spec.startRequest + machine.spec.restartRequest
        if seatWait?.request != request { seatWait = (request, now + limit) }
        if let deadline = seatWait?.deadline, now < deadline { return vm.alarms.wake(after: .milliseconds(200)) }
        seatWait = nil
        throw CoveyError(
            .conflict, "a VM that shares a mount or namespace with \(machine.metadata.name) was busy for \(limit.text)",
            remedy: "see covey ps, and start it again")
    }

    private func start(_ machine: VirtualMachine, _ reason: StartReason, _ chosen: KernelSeat) async throws -> Bool {
        var seat = chosen
        let undo = UndoList()
        // Once the VMM may hold the only copy of the restored memory, a failure must not destroy it.
        var isHandedOver = false
        do {
            let stopwatch = Stopwatch(vm.clock.uptime)
            if try await preparation.provideVolumes(for: machine) { return true }
            let restored = try await memoryToRestore(machine)
            if restored == nil, try await preparation.adoptNextKernel(of: machine) { return true }
            guard let artifacts = try await preparation.awaitInputs(of: machine.withDevices(of: restored?.record))
            else {
                return false
            }
            stopwatch.lap("image")
            try vm.faults.reach("start.image")
            if restored == nil || machine.beginsAsCopy { try await channels.beginRun(vm.id) }
            try await storePreparing(machine, reason)
            guard
                let prepared = try await preparation.prepare(
                    machine, artifacts, restoring: restored?.record, seat: seat)
            else {
                return false
            }
            stopwatch.lap("disk")
            try vm.faults.reach("start.disk")

            let (current, generation) = try await storeIntent(prepared, restored, undo)
            let canBeJoined = prepared.driver is any KernelSharingVMMDriver && current.status.shape?.slots != nil
            if !canBeJoined { seat = seat.withoutRoom }
            var plan = try await preparation.plan(seat.enlarged(current), prepared, generation: generation)
            plan.room = restored?.record.room ?? seat.room
            if let restored { plan.tuning = restored.record.tuning ?? DeviceTuning() }
            var launch = Launch(
                machine: seat.enlarged(current), restored: restored,
                hasForeignAddresses: restored != nil && machine.mayHaveForeignIdentity, undo: undo,
                stopwatch: stopwatch, plan: plan, seat: seat)
            for hook in hooks.prestart { try await hook.prestart(&launch) }
            let launched = try await launchVMM(launch, prepared.driver)
            isHandedOver = restored != nil
            try await storeStarting(machine, launched.vmm, launch, prepared)
            try await saved.remove()
            try await resume(launched, launch)
        } catch let fault as FaultInjected {
            throw fault
        } catch is CancellationError where Task.isCancelled {
            // The next daemon recovers, as after a crash.
            throw CancellationError()
        } catch let error where isHandedOver {
            // Recovery adopts and resumes the VMM.
            undo.clear()
            await vm.run?.vmm.detach()
            await vm.slot.release()
            throw CoveyError.wrapping(error)
        } catch {
            let failures = await undo.run()
            for failure in failures { vm.logger.error("undo failed", metadata: ["error": "\(failure)"]) }
            if error is MachineRebound { throw error }
            let problem = CoveyError.wrapping(error)
            if scheduleRetry(after: problem, undoFailed: !failures.isEmpty) { return false }
            return try await storeFailure(machine, problem)
        }
        retries = 0
        vm.node.health.withLock { $0.noteStart() }
        try await storeRunning()
        vm.alarms.wake(after: vm.settings.readyLimit)
        return true
    }

    /// Nil means a boot. Errors: why the memory cannot be restored.
    private func memoryToRestore(_ machine: VirtualMachine) async throws -> KeptRun? {
        if machine.beginsAsCopy, let origin = machine.spec.origin { return try await saved.open(origin, for: machine) }
        guard let suspended = machine.status.suspended, !machine.spec.startsCold else { return nil }
        guard let template = suspended.template else { return try await saved.openSuspended(machine) }
        return try await fork.openSource(template, suspended)
    }

    private func storePreparing(_ machine: VirtualMachine, _ reason: StartReason) async throws {
        try await vm.store.recordProgress { [boot = vm.node.bootID] status in
            if status.phase == .pending { try status.move(to: .scheduled) }
            if !boot.isEmpty { status.bootID = boot }
            if status.phase == .starting { status.phase = .unknown }
            try status.move(to: .preparing)
            switch reason {
            case .requested, .boot: status.restarts = 0
            case .policy: status.restarts += 1
            case .reboot, .interrupted, .kept: break
            }
            status.acknowledge(machine)
            status.lastEnd = nil
            status.lastError = nil
            status.exitCode = nil
            status.endedAt = nil
            status.timeline = []
            if status.queuedStart != nil { status.conditions.clear(.ready) }
            let stale = [
                .guestReachable, .handle, .restartNeeded, ConditionType.volumeKept, ConditionType.shares, .idle,
                ConditionType.outOfMemory, .healthy, ConditionType.separateLocks, ConditionType.shareEvents,
                ConditionType.hostKernelChanged, ConditionType.volumeCopies,
            ]
            for type in stale { status.conditions.clear(type) }
        }
    }

    private func storeIntent(
        _ prepared: StartPreparation.Prepared, _ restored: KeptRun?, _ undo: UndoList
    ) async throws -> (machine: VirtualMachine, generation: Int64) {
        let slots = prepared.driver.slots(with: prepared.artifacts.kernel)
        let (machine, run) = try await vm.store.beginRun(slots: slots, keeping: restored?.record.devices)
        undo.add { [vm] in try await vm.store.removeRun(run.generation) }
        try vm.faults.reach("start.intent")
        return (machine.withDevices(of: restored?.record), run.generation)
    }

    private func launchVMM(_ launch: Launch, _ driver: any VMMDriver) async throws -> LaunchedVMM {
        let launched: LaunchedVMM
        do {
            if let kernel = launch.seat.kernel {
                launched = LaunchedVMM(
                    vmm: try await kernel.join(launch.plan, spec: launch.machine.spec, shares: launch.shares))
                await shares.remountReaders(in: kernel, for: launch.shares)
            } else {
                launched = try await templateStart.launch(launch, on: driver)
            }
        } catch let error as CoveyError where error.resource != BootTemplates.resource {
            throw try await shares.explain(error, launch.plan.shares)
        }
        let vmm = launched.vmm
        launch.undo.add {
            guard let member = vmm as? MemberVMM else { return try await driver.destroy(vmm.handle) }
            try await member.kernel.leave(member.member)
        }
        try vm.faults.reach("start.launched")
        let (pool, path) = (vm.pool, vm.layout.handle(vm.id))
        try await pool.run { try HandleFile.write(vmm.handle, to: path, .volatile) }
        launch.undo.add { try await pool.run { try removeFile(path) } }
        try await saved.writeRunRecord(launch.machine, launch.plan, vmm.handle, template: launched.shared?.id)
        try vm.faults.reach("start.handle")
        launch.stopwatch.lap(launched.bootTemplate == nil ? "vmm" : "template")
        return launched
    }

    private func storeStarting(
        _ machine: VirtualMachine, _ vmm: any RunningVMM, _ launch: Launch, _ prepared: StartPreparation.Prepared
    ) async throws {
        let (plan, laps, boots) = (launch.plan, launch.stopwatch.laps, launch.restored == nil)
        let kernelChange = HostKernelChange(restoring: launch.restored?.record, on: vm.settings.hostKernel)
        kernelChange?.log(to: vm.logger)
        let warning = kernelChange?.condition(since: vm.clock.now())
        try await vm.store.markRunning(plan.runGeneration) { status in
            try status.move(to: .starting)
            if let warning { status.conditions.set(warning) }
            status.pid = vmm.handle.process.pid
            status.driver = prepared.driver.name
            status.accel = plan.accelerator
            status.diskLayers = prepared.layers
            status.timeline = laps
            if status.sshHostKey == nil || prepared.hostKey.isNew { status.sshHostKey = prepared.hostKey.publicLine }
            status.consumeSavedState(of: machine, boots: boots)
        }
        try vm.faults.reach("start.recorded")
    }

    private func resume(_ launched: LaunchedVMM, _ launch: Launch) async throws {
        // Restored memory is warmed up with its processes frozen. A boot would start them.
        let bootsInPool = launch.machine.spec.waitsInPool && launch.restored == nil
        let staysPaused = bootsInPool || launch.machine.continuesPausedAfterSnapshot
        let run = runner.attach(
            launched.vmm, generation: launch.plan.runGeneration, isPaused: staysPaused, memory: launched.shared?.memory)
        launch.undo.add { [slot = vm.slot] in await slot.release() }
        if !staysPaused {
            let now = vm.clock.uptime()
            try await launched.vmm.resume()
            run.note(.cpusStarted(at: now))
        }
        launch.undo.clear()
        try vm.faults.reach("start.resumed")
    }

    private func storeRunning() async throws {
        try await vm.store.recordProgress { [now = vm.clock.now(), isPaused = vm.run?.state.isPaused] status in
            try status.move(to: .running)
            if isPaused == true { try status.move(to: .paused) }
            status.startedAt = now
            status.conditions.set(
                Condition(
                    type: .ready, state: .no, reason: "Booting", message: "waiting for the guest agent", since: now))
        }
    }

    /// Retries failures that are not the VM's fault: a short outage of the guard or the store, or an overloaded host.
    private func scheduleRetry(after problem: CoveyError, undoFailed: Bool) -> Bool {
        let mayHaveLeftovers = problem.code == .outcomeUnknown || undoFailed
        let isTransient = mayHaveLeftovers || problem.code == .unavailable || problem.code == .deadline
        guard isTransient, retries < Self.maximumRetries else {
            retries = 0
            return false
        }
        retries += 1
        if mayHaveLeftovers { vm.slot.update { $0.needsRecovery = true } }
        vm.logger.warning("start will be retried", metadata: ["error": "\(problem)", "try": "\(retries)"])
        vm.alarms.wake(after: .milliseconds(100 << (retries * 2 - 2)))
        return true
    }

    /// Stores the failure, and deletes a VM that was just created. Returns whether to plan again.
    private func storeFailure(_ machine: VirtualMachine, _ error: CoveyError) async throws -> Bool {
        vm.logger.error("start failed", metadata: ["error": "\(error)"])
        if [.failure, .deadline, .unavailable, .internalError].contains(error.code) {
            vm.node.health.withLock { [vm] in $0.noteFailedStart(of: vm.id, at: vm.clock.uptime()) }
        }
        let failed = try await vm.store.updateStatus { [now = vm.clock.now()] status in
            status.acknowledge(machine)
            try status.move(to: .failed)
            status.lastEnd = .startFailed
            status.lastError = error
            status.endedAt = now
            status.pid = nil
        }
        if failed.status.suspended?.template != nil {
            // The source of a fork was never asked to stop, so its restore is retried and its execs stay open.
            vm.alarms.wake(after: .seconds(5))
            return false
        }
        try await channels.finishAll(vm.id, code: 125, reason: error)
        try await operations.failCreation(error)
        return true
    }
}

extension VirtualMachine {
    fileprivate var continuesPausedAfterSnapshot: Bool {
        spec.wanted == .paused && spec.fork?.isSnapshot == true && status.suspended?.template != nil
    }
}

/// Measures the stages of a start.
final class Stopwatch {
    private let uptime: @Sendable () -> Duration
    private var last: Duration
    private(set) var laps: [TimelineStage] = []

    init(_ uptime: @escaping @Sendable () -> Duration) {
        self.uptime = uptime
        last = uptime()
    }

    /// Ends a stage.
    func lap(_ stage: String) {
        let now = uptime()
        laps.append(TimelineStage(stage: stage, milliseconds: (now - last).wholeMilliseconds))
        last = now
    }
}

extension MachineStatus {
    /// Marks the saved memory or the origin as used: from here on, the disks diverge from it.
    mutating func consumeSavedState(of machine: VirtualMachine, boots: Bool) {
        if machine.beginsAsCopy, let template = machine.spec.origin?.template {
            (beganWith, lastSnapshot) = (template, template.snapshot)
            // Only a boot from the VM's own disk has the right identity; restored memory is always told again.
            needsIdentity = !(boots && machine.isItsOwnOrigin)
        }
        suspended = nil
    }
}
