internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Tracks a VM's unfinished operations, and derives their state from the VM's.
final class OperationsHook: MessageHook, ReconcileHook, StatefulHook {
    private let vm: MachineContext
    private let snapshots: SnapshotFiles
    private var operations: [OperationID: Operation] = [:]

    init(_ vm: MachineContext, snapshots: SnapshotFiles) {
        self.vm = vm
        self.snapshots = snapshots
    }

    var isBusy: Bool { !operations.isEmpty }
    var hasSuspend: Bool { operations.values.contains { $0.spec.kind == .suspendMachine } }
    private var run: RunStateMachine? { vm.run?.state }

    func handle(_ message: any WorkerMessage) async throws {
        if let operation = message as? Operation { try await track(operation) }
    }

    /// Reads the operations that the watch has not delivered yet.
    func refresh() async throws {
        let stored = try await vm.store.operations.listUnfinished(node: vm.node.id, target: "\(vm.id)").items
        vm.store.expire()
        for operation in stored where operations[operation.metadata.id] == nil { try await track(operation) }
    }

    /// Tracks a new or changed operation.
    func track(_ operation: Operation) async throws {
        guard !operation.status.state.isFinal else {
            operations[operation.metadata.id] = nil
            return
        }
        operations[operation.metadata.id] = operation
        guard operation.spec.cancelRequested else { return }
        // A cancellation changes the spec. The operation ends when the VM has converged.
        switch operation.spec.kind {
        case .createMachine, .cloneMachine:
            try await vm.store.updateSpec { $0.markDeleted(because: .failedCreation) }
        case .startMachine, .restartMachine:
            let machine = try await vm.store.load()
            let isRestored = machine.beginsAsCopy && machine.isItsOwnOrigin
            try await vm.store.updateSpec { spec in
                spec.wanted = .stopped
                // A later start must not restore the snapshot.
                if isRestored { spec.origin = nil }
            }
        case .pauseMachine: try await vm.store.updateSpec { $0.cancelPause() }
        case .suspendMachine: try await vm.store.updateSpec { $0.cancelSuspend() }
        case .forkMachine, .snapshotMachine:
            let request = try await vm.store.load().pendingFork
            try await vm.store.updateSpec { $0.fork = nil }
            if let request, request.isSnapshot { try await snapshots.abandon(request.template) }
        case .migrateMachine:
            guard let request = try await vm.store.load().pendingMigration else { return }
            let outcome = MigrationOutcome(request, error: CoveyError(.cancelled, "the migration was cancelled"))
            try await vm.store.updateStatus { if $0.migrated?.id != request.id { $0.migrated = outcome } }
        case .resumeMachine, .stopMachine, .killMachine, .deleteMachine, .buildImage, .deleteImage, .importKernel,
            .deleteKernel,
            .createVolume, .resizeVolume, .deleteVolume, .deleteSnapshot, .backUpMachine, .backUpStack, .forkStack:
            break
        }
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        for operation in operations.values.sorted(by: { $0.metadata.id < $1.metadata.id }) {
            let verdict = verdict(operation, machine)
            let stages = operation.stages(machine, isOver: verdict != nil)
            if verdict == nil
                && (operation.status.state == .pending || stages.map { $0 != operation.status.stages } == true)
            {
                try await update(operation, in: vm.store.operationProgress) { status in
                    status.state = .running
                    status.stages = stages ?? status.stages
                }
            }
            guard let verdict else { continue }
            let timeline = machine.status.timeline
            try await update(operation) { status in
                status.state = verdict.state
                status.error = verdict.error
                status.stages = stages ?? timeline.map { OperationStage(name: $0.stage, state: .done) }
            }
            operations[operation.metadata.id] = nil
        }
    }

    /// Ends all operations after the VM has been deleted.
    ///
    /// - Parameters:
    ///   - note: What has become of its root disk.
    ///   - startError: Why a VM that has removed itself did not start.
    func finishAfterDeletion(note: String?, startError: CoveyError?) async throws {
        for operation in operations.values.sorted(by: { $0.metadata.id < $1.metadata.id }) {
            let kept = operation.status.state
            try await update(operation) { status in
                status.state = operation.spec.kind.stateOnceDeleted
                if operation.spec.kind == .deleteMachine { status.note = note }
                if let startError, operation.spec.kind == .startMachine, !operation.spec.cancelRequested {
                    status.state = .failed
                    status.error = startError
                }
                if kept.isFinal { status.state = kept }
            }
        }
        operations = [:]
    }

    /// Deletes a VM whose first start failed, and fails its creation and any fork or snapshot that waits for it.
    /// Returns whether the VM was being created.
    @discardableResult
    func failCreation(_ error: CoveyError) async throws -> Bool {
        try await refresh()
        let creations: Set<OperationKind> = [.createMachine, .cloneMachine]
        guard operations.values.contains(where: { creations.contains($0.spec.kind) }) else { return false }
        let failing: Set<OperationKind> = [.createMachine, .cloneMachine, .forkMachine, .snapshotMachine]
        for operation in operations.values.filter({ failing.contains($0.spec.kind) }) {
            try await update(operation) { status in
                status.state = .failed
                status.error = error
            }
            operations[operation.metadata.id] = nil
        }
        try await vm.store.updateSpec { $0.markDeleted(because: .failedCreation) }
        return true
    }

    /// Ends the requests for a VM whose disks have not arrived, since its worker does nothing else until they do.
    func failAllButDeletion(_ error: CoveyError) async throws {
        try await refresh()
        let machine = try await vm.store.load()
        if let request = machine.pendingFork {
            if request.isSnapshot { try await snapshots.abandon(request.template) }
            try await vm.store.record(ForkOutcome(template: request.template, error: error))
        }
        if let request = machine.pendingMigration { try await vm.failMigration(request, error) }
        for operation in operations.values.filter({ $0.spec.kind != .deleteMachine }) {
            try await update(operation) { status in
                status.state = .failed
                status.error = error
            }
            operations[operation.metadata.id] = nil
        }
    }

    private struct Verdict {
        var state: OperationState
        var error: CoveyError?
    }

    /// How an operation ended; nil while it is in progress.
    private func verdict(_ operation: Operation, _ machine: VirtualMachine) -> Verdict? {
        let (spec, status) = (machine.spec, machine.status)
        let cancelled = operation.spec.cancelRequested
        switch operation.spec.kind {
        case .createMachine, .startMachine, .restartMachine:
            if spec.deleting { return nil }
            if spec.wanted == .stopped {
                guard status.isDown else { return nil }
                if operation.spec.kind == .createMachine && !cancelled { return Verdict(state: .succeeded) }
                return Verdict(state: .cancelled)
            }
            let acted =
                status.observedStart >= spec.startRequest && status.observedRestart >= spec.restartRequest
            guard acted else { return nil }
            switch status.phase {
            case .running, .paused:
                if spec.waitsInPool && status.phase == .paused { return Verdict(state: .succeeded) }
                if spec.ready == .booted || run?.isReady == true { return Verdict(state: .succeeded) }
                if let refused = run?.setupError { return Verdict(state: .failed, error: refused) }
                return timeoutVerdict()
            case .stopped: return Verdict(state: .succeeded)
            case .failed: return Verdict(state: .failed, error: status.lastError)
            case .pending, .scheduled, .preparing, .starting, .stopping, .deleting, .unknown: return nil
            }
        case .cloneMachine:
            return spec.deleting || status.copiedFrom == nil ? nil : Verdict(state: .succeeded)
        case .stopMachine, .killMachine:
            if spec.wanted != .stopped { return Verdict(state: .cancelled) }
            if run?.awaitsSpace == true, spec.stopMode == .graceful {
                let error: CoveyError = CoveyError(
                    .exhausted, "the VM cannot flush its writes, since the host's disk is full",
                    remedy: "free some space, and it stops by itself; covey kill loses those writes", retryable: false)
                return Verdict(state: .failed, error: error)
            }
            return status.isDown ? Verdict(state: .succeeded) : nil
        case .pauseMachine:
            if let refused = run?.pauseError { return Verdict(state: .failed, error: refused) }
            if spec.wanted != .paused { return Verdict(state: .cancelled) }
            return phaseVerdict(status, goal: .paused)
        case .suspendMachine:
            if let refused = run?.suspendError { return Verdict(state: .failed, error: refused) }
            if spec.wanted != .stopped || !spec.suspends { return Verdict(state: .cancelled) }
            guard status.isDown else { return nil }
            if status.suspended != nil { return Verdict(state: .succeeded) }
            return Verdict(
                state: .failed,
                error: CoveyError(
                    .conflict, "the VM stopped before its memory was saved", remedy: machine.notRunningRemedy))
        case .resumeMachine:
            if spec.wanted != .running { return Verdict(state: .cancelled) }
            return phaseVerdict(status, goal: .running)
        case .forkMachine, .snapshotMachine:
            guard let request = spec.fork else {
                let isUndone = status.forking == nil && status.suspended?.template == nil
                return isUndone ? Verdict(state: .cancelled) : nil
            }
            guard let outcome = status.forked, outcome.template == request.template else { return nil }
            return Verdict(state: outcome.error == nil ? .succeeded : .failed, error: outcome.error)
        case .migrateMachine: return migrationVerdict(machine)
        case .deleteMachine: return nil
        case .buildImage, .deleteImage, .importKernel, .deleteKernel, .createVolume, .resizeVolume, .deleteVolume,
            .deleteSnapshot, .backUpMachine, .backUpStack, .forkStack:
            return Verdict(
                state: .failed,
                error: CoveyError(.internalError, "operation \(operation.spec.kind) does not apply to a VM"))
        }
    }

    /// A migration is over once the VM runs again, on either node.
    private func migrationVerdict(_ machine: VirtualMachine) -> Verdict? {
        guard machine.pendingMigration == nil, let outcome = machine.status.migrated else { return nil }
        if let error = outcome.error {
            return error.code == .cancelled ? Verdict(state: .cancelled) : Verdict(state: .failed, error: error)
        }
        if machine.status.phase == .failed, machine.status.endedAt.map({ $0 > machine.status.move?.at ?? $0 }) == true {
            return Verdict(state: .failed, error: machine.status.lastError)
        }
        let isBack = run?.isServing == true || run?.isPaused == true || machine.isOver(at: vm.clock.now())
        return isBack ? Verdict(state: .succeeded) : timeoutVerdict()
    }

    /// The verdict of a pause or a resume.
    private func phaseVerdict(_ status: MachineStatus, goal: MachinePhase) -> Verdict? {
        switch status.phase {
        case goal: return Verdict(state: .succeeded)
        case .stopped, .failed:
            return Verdict(
                state: .failed,
                error: status.lastError
                    ?? CoveyError(.conflict, "the VM has stopped", remedy: "see why: covey vm explain"))
        case .pending, .scheduled, .preparing, .starting, .running, .paused, .stopping, .deleting, .unknown:
            return nil
        }
    }

    private func timeoutVerdict() -> Verdict? {
        guard let run, !run.isPaused else { return nil }
        // An adopted run gets the whole timeout again.
        let now = vm.clock.uptime()
        let left = WorkClock.remaining(
            of: vm.settings.readyLimit + .milliseconds(1), after: now - run.begunAt - run.pausedFor)
        guard left == .zero else {
            vm.alarms.wake(by: now + left)
            return nil
        }
        if run.isServing {
            let why = run.notReadyReason ?? "the init system is still starting"
            return Verdict(
                state: .failed,
                error: CoveyError(
                    .deadline, "the VM was not ready within \(vm.settings.readyLimit.text): \(why)",
                    remedy: "it was left running; see covey logs --console, or choose another --ready"))
        }
        return Verdict(
            state: .failed,
            error: CoveyError(
                .deadline, "the guest agent did not respond within \(vm.settings.readyLimit.text)",
                remedy: "the VM was left running; check the console log: covey logs --console"))
    }

    private func update(
        _ operation: Operation, in records: Operations? = nil,
        _ change: @Sendable (inout OperationStatus) throws -> Void
    ) async throws {
        do {
            let updated = try await (records ?? vm.store.operations).updateStatus(operation.metadata.id, change: change)
            if operations[updated.metadata.id] != nil { operations[updated.metadata.id] = updated }
        } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
            // It is final already, or was pruned.
            operations[operation.metadata.id] = nil
        }
    }
}

extension Operation {
    /// Its stages; nil where they are those of the machine's start.
    fileprivate func stages(_ machine: VirtualMachine, isOver: Bool) -> [OperationStage]? {
        switch spec.kind {
        case .cloneMachine: return [OperationStage(name: "disk", state: isOver ? .done : .running)]
        case .forkMachine:
            let template = OperationStage(
                name: "template", state: isOver || machine.status.forking != nil ? .done : .running)
            let copies = OperationStage(name: "copies", state: isOver ? .done : .running)
            return template.state == .done ? [template, copies] : [template]
        case .snapshotMachine: return [OperationStage(name: "snapshot", state: isOver ? .done : .running)]
        case .migrateMachine:
            let names = ["prepare", "transfer", "start"]
            let current = machine.pendingMigration == nil ? 2 : machine.status.phase.holdsNothing ? 1 : 0
            return (0...current).map {
                OperationStage(name: names[$0], state: isOver || $0 < current ? .done : .running)
            }
        case .createMachine, .startMachine, .restartMachine:
            let isQueued = machine.status.queuedStart != nil
            guard !isOver, isQueued || !status.stages.isEmpty else { return nil }
            return [OperationStage(name: "queue", state: isQueued ? .running : .done)]
        case .stopMachine, .killMachine, .deleteMachine, .pauseMachine,
            .resumeMachine, .suspendMachine, .buildImage, .deleteImage, .importKernel, .deleteKernel, .createVolume,
            .resizeVolume, .deleteVolume, .deleteSnapshot, .backUpMachine, .backUpStack, .forkStack:
            return nil
        }
    }
}

extension MachineSpec {
    mutating func cancelPause() { if wanted == .paused { wanted = .running } }

    mutating func cancelSuspend() {
        guard suspends, wanted == .stopped else { return }
        suspends = false
        wanted = .running
    }
}
