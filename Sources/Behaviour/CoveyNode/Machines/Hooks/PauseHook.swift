internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Pauses and resumes a run's vCPUs.
final class PauseHook: ReconcileHook {
    private static let limit = Duration.seconds(10)

    private let vm: MachineContext
    private let operations: OperationsHook
    private var clockUpdate: Task<Void, Never>?
    private var mayBeFrozen = false

    init(_ vm: MachineContext, operations: OperationsHook) {
        self.vm = vm
        self.operations = operations
    }

    /// A failure has been reported to its operation by now.
    func reconcile(_ machine: VirtualMachine) async throws {
        guard let run = vm.run else { return }
        run.note(.pauseFailed(nil))
        // A VM that has joined has started the CPUs, so the planner sees nothing to resume.
        if run.isFrozenForPause, machine.spec.wanted == .running, !run.state.isPaused { try await resume(machine) }
    }

    /// If the VMM cannot pause, the operation fails and the desired state returns to running.
    func pause(_ machine: VirtualMachine) async throws {
        guard let run = vm.run else { return }
        do {
            guard let vmm = run.vmm as? any PausableVMM else {
                throw CoveyError(
                    .unsupported, "VMs of the \(run.vmm.handle.driver.rawValue) driver cannot be paused",
                    remedy: "stop the VM, or create it with another --driver",
                    resource: ResourceReference("vm", machine.metadata.name))
            }
            // In that case it has to wait for a VM that is joining.
            let limit = run.isFrozenForPause ? KeeperLink.limit * 2 : Self.limit
            if !run.isFrozenForPause {
                if machine.spec.kernelSharing != nil { await freeze(run) }
                await flush(run)
            }
            try await withWorkDeadline(limit, "pausing the VM") { try await vmm.pause() }
        } catch let error where !error.stopsWorker {
            let problem = CoveyError.wrapping(error)
            vm.logger.warning("pause failed", metadata: ["error": "\(problem)"])
            run.note(.pauseFailed(problem))
            try await operations.refresh()
            return try await vm.store.updateSpec { $0.cancelPause() }
        }
        run.setPaused(true)
        try vm.faults.reach("pause.stopped")
        try await vm.move(to: .paused)
    }

    /// Without this, the VM is paused all the same, but nothing can join it meanwhile.
    private func freeze(_ run: ActiveRun) async {
        guard run.member == nil, let session = run.servingSession, session.hello.abilities.contains(.room),
            (try? await RunRecord.read(of: vm.id, on: vm.node))?.room != nil
        else { return }
        clockUpdate?.cancel()
        do {
            try await session.freeze(within: Self.limit)
            run.isFrozenForPause = true
        } catch {
            vm.logger.info("cannot freeze the guest's processes before a pause", metadata: ["error": "\(error)"])
            // A slow guest may freeze them yet.
            mayBeFrozen = true
        }
    }

    /// A paused guest cannot flush if it is suspended later, and its memory is then discarded.
    private func flush(_ run: ActiveRun) async {
        do { try await run.servingSession?.flushIfSupported(within: RunStateMachine.killLimit) } catch {
            vm.logger.info("cannot flush the guest's disks before a pause", metadata: ["error": "\(error)"])
        }
    }

    /// Resumes the vCPUs and sets the guest's clock, which was paused with them.
    func resume(_ machine: VirtualMachine) async throws {
        guard let run = vm.run else { return }
        let now = vm.clock.uptime()
        try await withWorkDeadline(Self.limit, "resuming the VM") { try await run.vmm.resume() }
        run.setPaused(false)
        // A VM taken from a pool runs for the first time, so its start timeout begins now.
        if run.state.cpusStartedAt == nil, machine.status.needsIdentity { run.note(.cpusStarted(at: now)) }
        let thaws = run.isFrozenForPause || mayBeFrozen
        run.isFrozenForPause = false
        mayBeFrozen = false
        if thaws {
            clockUpdate = run.spawnRetrying("resuming the guest's processes", within: Self.limit) { [vm] in
                // The next session does it otherwise.
                guard let session = run.servingSession else { return }
                var request = GuestGoingOn(clock: vm.clock.now(), seed: vm.node.makeSeed())
                request.sharesMemory = try await run.sharesMemory()
                try await session.goOn(request)
            }
        } else if let session = run.servingSession, session.hello.abilities.contains(.clock) {
            clockUpdate?.cancel()
            clockUpdate = run.spawn { [vm] in
                do {
                    try await withWorkDeadline(PauseHook.limit, "setting the guest's clock") {
                        try await session.setClock(vm.clock.now())
                    }
                } catch {
                    vm.logger.info("cannot set the guest's clock after a pause", metadata: ["error": "\(error)"])
                }
            }
        }
        try await vm.move(to: .running)
    }
}
