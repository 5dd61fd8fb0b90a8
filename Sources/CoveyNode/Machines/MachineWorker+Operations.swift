internal import CoveyModel
internal import CoveyStore
internal import Logging

extension MachineWorker {
    /// An operation on this machine: new, or taken back.
    func take(_ operation: Operation) async throws {
        guard !operation.status.state.isFinal else {
            operations[operation.metadata.id] = nil
            return
        }
        operations[operation.metadata.id] = operation
        guard operation.spec.cancelRequested else { return }
        // Taking it back changes what is wanted; the state follows when that has come about.
        switch operation.spec.kind {
        case .createMachine, .cloneMachine:
            _ = try await host.repositories.machines.updateSpec(id) { $0.deleting = true }
        case .startMachine, .restartMachine:
            let machine = try await host.repositories.machines.get(id)
            let isRestored = machine.beginsAsCopy && machine.isItsOwnOrigin
            _ = try await host.repositories.machines.updateSpec(id) { spec in
                spec.wanted = .stopped
                // A later start is not to put it back.
                if isRestored { spec.origin = nil }
            }
        case .pauseMachine:
            _ = try await host.repositories.machines.updateSpec(id) { if $0.wanted == .paused { $0.wanted = .running } }
        case .suspendMachine:
            _ = try await host.repositories.machines.updateSpec(id) { spec in
                guard spec.suspends, spec.wanted == .stopped else { return }
                spec.suspends = false
                spec.wanted = .running
            }
        case .forkMachine, .snapshotMachine:
            let request = try await host.repositories.machines.get(id).pendingFork
            _ = try await host.repositories.machines.updateSpec(id) { $0.fork = nil }
            if let request, request.isSnapshot { try await host.abandonSnapshot(request.template) }
        case .resumeMachine, .stopMachine, .killMachine, .deleteMachine, .buildImage, .deleteImage, .importKernel,
            .deleteKernel,
            .createVolume, .resizeVolume, .deleteVolume, .deleteSnapshot:
            break
        }
    }

    /// Says of each operation how far it is, once the machine has come to rest or was found to be on its way.
    func settleOperations(_ machine: VirtualMachine) async throws {
        for operation in operations.values.sorted(by: { $0.metadata.id < $1.metadata.id }) {
            let verdict = verdict(operation, machine)
            let stages = operation.stages(machine, isOver: verdict != nil)
            if verdict == nil
                && (operation.status.state == .pending || stages.map { $0 != operation.status.stages } == true)
            {
                try await update(operation) { status in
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

    /// The machine is gone: its deletion succeeded, and what else was wanted of it is void.
    func settleDeleted() async throws {
        for operation in operations.values.sorted(by: { $0.metadata.id < $1.metadata.id }) {
            let kept = operation.status.state
            try await update(operation) { status in
                status.state = operation.spec.kind.stateOnceDeleted
                if kept.isFinal { status.state = kept }
            }
        }
        operations = [:]
    }

    /// A machine that could not be started for the first time is taken away again: nothing is left behind. A fork or a
    /// snapshot that waits for it fails for the same reason.
    func failCreation(_ error: CoveyError) async throws {
        // The news of the creation itself may still be on its way.
        let known = try await host.repositories.operations.listUnfinished(node: host.node, target: "\(id)").items
        for operation in known where operations[operation.metadata.id] == nil { try await take(operation) }
        let creations: Set<OperationKind> = [.createMachine, .cloneMachine]
        guard operations.values.contains(where: { creations.contains($0.spec.kind) }) else { return }
        let failing: Set<OperationKind> = [.createMachine, .cloneMachine, .forkMachine, .snapshotMachine]
        for operation in operations.values.filter({ failing.contains($0.spec.kind) }) {
            try await update(operation) { status in
                status.state = .failed
                status.error = error
            }
            operations[operation.metadata.id] = nil
        }
        _ = try await host.repositories.machines.updateSpec(id) { $0.deleting = true }
    }

    private struct Verdict {
        var state: OperationState
        var error: CoveyError?
    }

    /// How an operation ended; nil while it goes on.
    private func verdict(_ operation: Operation, _ machine: VirtualMachine) -> Verdict? {
        let (spec, status) = (machine.spec, machine.status)
        let cancelled = operation.spec.cancelRequested
        switch operation.spec.kind {
        case .createMachine, .startMachine, .restartMachine:
            if spec.deleting { return nil }
            if spec.wanted == .stopped {
                guard status.phase == .stopped || status.phase == .failed else { return nil }
                if operation.spec.kind == .createMachine && !cancelled { return Verdict(state: .succeeded) }
                return Verdict(state: .cancelled)
            }
            let acted =
                status.observedStart >= spec.startRequest && status.observedRestart >= spec.restartRequest
            guard acted else { return nil }
            switch status.phase {
            case .running, .paused:
                if spec.waitsInPool && status.phase == .paused { return Verdict(state: .succeeded) }
                if spec.ready == .booted || run?.ready == true { return Verdict(state: .succeeded) }
                if let refused = run?.refused { return Verdict(state: .failed, error: refused) }
                return overdue(status)
            case .stopped: return Verdict(state: .succeeded)
            case .failed: return Verdict(state: .failed, error: status.lastError)
            case .pending, .scheduled, .preparing, .starting, .stopping, .deleting, .unknown: return nil
            }
        case .cloneMachine:
            return spec.deleting || status.copiedFrom == nil ? nil : Verdict(state: .succeeded)
        case .stopMachine, .killMachine:
            if spec.wanted != .stopped { return Verdict(state: .cancelled) }
            return status.phase == .stopped || status.phase == .failed ? Verdict(state: .succeeded) : nil
        case .pauseMachine:
            if let refused = run?.pauseRefused { return Verdict(state: .failed, error: refused) }
            if spec.wanted != .paused { return Verdict(state: .cancelled) }
            return verdictOfLiving(status, goal: .paused)
        case .suspendMachine:
            if let refused = run?.suspendRefused { return Verdict(state: .failed, error: refused) }
            if spec.wanted != .stopped || !spec.suspends { return Verdict(state: .cancelled) }
            guard status.phase == .stopped || status.phase == .failed else { return nil }
            if status.suspended != nil { return Verdict(state: .succeeded) }
            return Verdict(
                state: .failed,
                error: CoveyError(
                    .conflict, "the machine ended before its memory was kept", remedy: machine.notRunningRemedy))
        case .resumeMachine:
            if spec.wanted != .running { return Verdict(state: .cancelled) }
            return verdictOfLiving(status, goal: .running)
        case .forkMachine, .snapshotMachine:
            guard let request = spec.fork else {
                let isUndone = status.forking == nil && status.suspended?.template == nil
                return isUndone ? Verdict(state: .cancelled) : nil
            }
            guard let outcome = status.forked, outcome.template == request.template else { return nil }
            return Verdict(state: outcome.error == nil ? .succeeded : .failed, error: outcome.error)
        case .deleteMachine: return nil
        case .buildImage, .deleteImage, .importKernel, .deleteKernel, .createVolume, .resizeVolume, .deleteVolume,
            .deleteSnapshot:
            return Verdict(
                state: .failed, error: CoveyError(.internalError, "operation \(operation.spec.kind) names a vm"))
        }
    }

    /// How it ended that a machine that runs was to be paused, or a paused one to run.
    private func verdictOfLiving(_ status: MachineStatus, goal: MachinePhase) -> Verdict? {
        switch status.phase {
        case goal: return Verdict(state: .succeeded)
        case .stopped, .failed:
            return Verdict(
                state: .failed,
                error: status.lastError
                    ?? CoveyError(.conflict, "the machine has ended", remedy: "see why: covey vm explain"))
        case .pending, .scheduled, .preparing, .starting, .running, .paused, .stopping, .deleting, .unknown:
            return nil
        }
    }

    private func overdue(_ status: MachineStatus) -> Verdict? {
        guard let active = run, !active.paused else { return nil }
        // One that was adopted has the whole time again.
        let due = active.begunAt + active.stoodStill + host.settings.readyLimit
        guard host.clock.uptime() > due else {
            wakeLife(at: due + .milliseconds(1))
            return nil
        }
        if run?.serving == true {
            let why = run?.problem ?? "its init goes on starting"
            return Verdict(
                state: .failed,
                error: CoveyError(
                    .deadline, "the machine was not ready within \(host.settings.readyLimit.text): \(why)",
                    remedy: "it was left running; see covey logs --console, or choose another --ready"))
        }
        return Verdict(
            state: .failed,
            error: CoveyError(
                .deadline, "the guest agent did not answer within \(host.settings.readyLimit.text)",
                remedy: "covey logs --console shows how far the machine came; it was left running"))
    }

    private func update(
        _ operation: Operation, _ change: @Sendable (inout OperationStatus) throws -> Void
    ) async throws {
        do {
            let updated = try await host.repositories.operations.updateStatus(operation.metadata.id, change: change)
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
        case .createMachine, .startMachine, .restartMachine, .stopMachine, .killMachine, .deleteMachine, .pauseMachine,
            .resumeMachine, .suspendMachine, .buildImage, .deleteImage, .importKernel, .deleteKernel, .createVolume,
            .resizeVolume, .deleteVolume, .deleteSnapshot:
            return nil
        }
    }
}

extension OperationKind {
    /// How an unfinished operation ends when its VM is deleted. A stop has succeeded: with `--rm`, it is the cause.
    var stateOnceDeleted: OperationState {
        self == .deleteMachine || self == .stopMachine || self == .killMachine ? .succeeded : .cancelled
    }
}
