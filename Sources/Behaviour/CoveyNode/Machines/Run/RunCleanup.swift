internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Ends a run: stores why it ended, and then removes what it left on the host.
final class RunCleanup {
    struct EndedRun {
        let generation: Int64
        let end: RunEnd
        /// Nil if the VMM's exit status is unknown.
        let exit: ProcessExit?
        /// The exit code of the main process.
        let code: Int32?
        /// Why the guest refused to start the workload.
        let setupError: CoveyError?
        /// Whether the guard has killed the VMM at the fence deadline.
        var isFenced = false
    }

    /// How long a killed VMM may take to exit.
    static let killLimit = Duration.seconds(20)
    private static let syncLimit = Duration.seconds(20)

    private let vm: MachineContext
    private let hooks: Hooks
    private let drivers: Drivers
    private let kernels: SharedKernels
    private let disks: any MachineDiskStore
    private let channels: ExecChannels
    private let supervisor: any ProcessSupervisor
    /// A run whose end is not stored yet.
    private(set) var unrecorded: EndedRun?

    init(
        _ vm: MachineContext, hooks: Hooks, drivers: Drivers, kernels: SharedKernels, disks: any MachineDiskStore,
        channels: ExecChannels,
        supervisor: any ProcessSupervisor
    ) {
        self.vm = vm
        self.hooks = hooks
        self.drivers = drivers
        self.kernels = kernels
        self.disks = disks
        self.channels = channels
        self.supervisor = supervisor
    }

    /// Handles the exit of the current run's VMM.
    func finish(_ run: ActiveRun, _ exit: ProcessExit?) async throws {
        await drainOutput(run)
        let state = run.state
        var ended = EndedRun(
            generation: run.generation, end: state.end(exit), exit: exit, code: state.exitCode,
            setupError: state.setupError)
        if ended.end == .vmmDied { ended.isFenced = await isFenced(run.vmm.handle.processName) }
        unrecorded = ended
        await vm.slot.release()
        try await finish(ended)
    }

    func finish(_ ended: EndedRun) async throws {
        try vm.faults.reach("end.seen")
        try await syncLogs()
        let status = try await record(ended).status
        unrecorded = nil
        try vm.faults.reach("end.recorded")
        // The source of a fork or snapshot is paused until its next run has the same disk.
        try await cleanUp(ended.generation, keepsDisk: status.suspended?.template != nil)
        try vm.faults.reach("end.cleaned")
        try await conclude(setupError: ended.setupError)
    }

    func destroyUnresponsive(_ machine: VirtualMachine, because end: RunEnd) async throws {
        try await vm.store.updateStatus { [now = vm.clock.now()] status in
            try status.move(to: .stopping)
            status.lastEnd = end
            status.endedAt = now
        }
        try await cleanUp(machine.status.runGeneration)
        try await conclude()
    }

    /// Removes everything that a run left on the host. It is idempotent, and needs no response from the VMM.
    func cleanUp(_ generation: Int64, keepsDisk: Bool = false) async throws {
        guard generation > 0 else { return }
        let handle = handle(of: generation)
        let driver = try drivers.named(handle.driver)
        if try await !kernels.leave(handle) {
            try await withWorkDeadline(Self.killLimit, "removing the VMM") { try await driver.destroy(handle) }
        }
        for hook in hooks.poststop { try await hook.poststop(handle) }
        let (layout, id) = (vm.layout, vm.id)
        try await vm.pool.run {
            try removeTree(layout.runFolder(id, generation))
            try removeFile(layout.memoryFile(id, generation))
        }
        if !keepsDisk { try await disks.release(at: layout.disk(id)) }
        if case .unreadable = HandleFile.read(layout.handle(id)) {
            // It is kept for inspection, under a name that no run uses.
            _ = try await vm.pool.run { try moveAside(layout.handle(id)) }
        } else {
            try await vm.pool.run { try removeFile(layout.handle(id)) }
        }
        try vm.faults.reach("clean.files")
        vm.slot.update { $0.isUnresponsive = false }
        try await vm.store.removeRun(generation)
    }

    /// Stores the final phase of a run that has been cleaned up.
    func conclude(setupError: CoveyError? = nil) async throws {
        let machine = try await storeEnd { status in
            guard status.phase == .stopping || status.phase == .unknown else { return }
            let failed = [.crashed, .vmmDied, .unhealthy, .startFailed].contains(status.lastEnd)
            try status.move(to: failed ? .failed : .stopped)
            status.pid = nil
        }
        // Execs continue when saved memory is restored.
        if machine.status.isKept { return }
        try await channels.finishAll(vm.id, code: machine.status.exitCode ?? 137, reason: setupError)
    }

    /// The stored handle of a run, or one derived from the VM's id and the generation.
    func handle(of generation: Int64) -> MachineHandle {
        if case .handle(let handle) = HandleFile.read(vm.layout.handle(vm.id)), handle.runGeneration == generation {
            return handle
        }
        return MachineHandle(derivedFor: vm.id, generation, on: vm.node, driver: drivers.all.first?.name ?? .qemu)
    }

    /// Only the wording of the end depends on it, so a guard that does not respond counts as a no.
    private func isFenced(_ name: String) async -> Bool {
        let processes = try? await withWorkDeadline(.seconds(5), "listing the guard's processes") { [supervisor] in
            try await supervisor.processes()
        }
        return processes?.first { $0.name == name }?.isFenced ?? false
    }

    private func drainOutput(_ run: ActiveRun) async {
        // A save stops reading from the session.
        run.session?.listen(true)
        for channel in channels.channels(vm.id) { channel.flush() }
        let (main, all) = (run.recorder(of: mainExecID), run.recorders)
        guard !all.isEmpty else { return }
        do {
            // The recorder's own message would arrive after the run is gone.
            let code = try await withWorkDeadline(.seconds(5), "recording the last output") { await main?.value }
            if let code { run.note(.mainExited(code)) }
            try await withWorkDeadline(.seconds(2), "recording the last output of execs") {
                for recorder in all { _ = await recorder.value }
            }
        } catch {
            vm.logger.debug("the last output was not recorded", metadata: ["error": "\(error)"])
        }
    }

    /// Makes the output durable before the run's end is stored. A task's is synced when it leaves its VM.
    private func syncLogs() async throws {
        let spec = try await vm.store.current().spec
        guard !spec.deleting, !spec.removeWhenStopped, spec.task == nil else { return }
        let layout = vm.layout
        let id = vm.id
        do {
            try await withWorkDeadline(Self.syncLimit, "syncing the VM's logs") { [pool = vm.pool] in
                try await pool.run {
                    try Journal.sync(layout.journal(id, exec: mainExecID))
                    for path in [layout.console(id), layout.logs(id), layout.folder(id)] { try syncIfPresent(path) }
                }
            }
        } catch let error where !error.stopsWorker {
            // A full or failing disk must not keep the VM from stopping.
            vm.logger.warning("cannot sync the VM's logs", metadata: ["error": "\(error)"])
        }
    }

    /// The end of a VM that is deleted next becomes durable with that deletion.
    private func storeEnd(_ change: @Sendable (inout MachineStatus) throws -> Void) async throws -> VirtualMachine {
        let machine = try await vm.store.current()
        let spec = machine.spec
        let isLast =
            spec.removeWhenStopped && !spec.isProtected && spec.restart == .never && machine.status.suspended == nil
        return spec.deleting || isLast
            ? try await vm.store.recordProgress(change) : try await vm.store.updateStatus(change)
    }

    private func record(_ ended: EndedRun) async throws -> VirtualMachine {
        try await storeEnd { [now = vm.clock.now(), stable = vm.settings.stableRun] status in
            try status.move(to: .stopping)
            status.lastEnd = ended.end
            status.endedAt = now
            status.pid = nil
            if let code = ended.code { status.exitCode = code }
            if let started = status.startedAt, now.since(started) > stable { status.restarts = 0 }
            switch ended.end {
            case .crashed:
                status.lastError = CoveyError(
                    .failure, "the guest reset unexpectedly: a kernel panic or a hard reset",
                    remedy: "check the console log: covey logs --console")
            case .vmmDied where ended.isFenced: status.lastError = .fenced
            case .vmmDied: status.lastError = CoveyError(.failure, "the VMM \(ended.exit.summary)")
            case .unhealthy:
                let reason = status.conditions.first { $0.type == .healthy && $0.state == .no }?.message
                status.lastError = CoveyError(
                    .failure, "health check failed: \(reason ?? "no reason reported")",
                    remedy: "review the --health check: covey vm inspect")
            case .startFailed: status.lastError = ended.setupError
            case .programExited, .stopped, .poweredOff, .rebooted, .hostDown, .suspended:
                status.lastError = nil
            }
            for type in [
                .healthy, .ready, .guestReachable, .handle, .restartNeeded, ConditionType.shares,
                ConditionType.shareEvents, ConditionType.separateLocks,
            ] {
                status.conditions.clear(type)
            }
        }
    }
}

extension MachineHandle {
    /// Enough of a handle to destroy a run whose own is missing.
    init(derivedFor id: MachineID, _ generation: Int64, on node: NodeContext, driver: DriverName) {
        let layout = node.layout
        let plan = LaunchPlan(
            machine: id, name: "", instance: node.instance, runGeneration: generation, accelerator: .auto, cpus: 1,
            memory: ByteCount(0), kernel: "", initramfs: "", disks: [], runFolder: layout.runFolder(id, generation),
            memoryFile: layout.memoryFile(id, generation), consoleLog: layout.console(id), user: 0)
        self.init(plan: plan, driver: driver, process: ProcessIdentity(pid: 0, startTime: 0, bootID: ""))
    }
}

extension CoveyError {
    /// Why the guard has killed a VMM.
    static var fenced: CoveyError {
        CoveyError(
            .failure, "it was fenced: the guard killed it because its node had lost contact with the cluster",
            remedy: "check the node's daemon and its connection to the voters: covey cluster status")
    }
}

extension ProcessExit? {
    /// For example `exited with status 1`.
    var summary: String {
        switch self {
        case .exited(let status): "exited with status \(status)"
        case .signalled(let signal): "was killed by signal \(signal)"
        case nil: "exited with an unknown status"
        }
    }
}
