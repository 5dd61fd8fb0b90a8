internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging

/// Moves a VM to another node offline: prepares the target, suspends or stops the VM, sends its files, and rebinds it.
///
/// It only holds back the start that the planner wants. That start then happens on whichever node has the VM.
final class MigrationJob: MachineJob, PlanHook, ReconcileHook {
    enum Step: Hashable, Sendable { case prepared, moved }

    private enum Stage { case preparing, stopping, sending }

    let vm: MachineContext
    let task = JobTask()
    private let source: CopySource
    private let departure: Departure
    private var current: (request: MigrationRequest, stage: Stage)?
    /// Why the memory could not be saved. The run forgets that within a turn.
    private var suspendError: CoveyError?

    init(_ vm: MachineContext, source: CopySource, departure: Departure) {
        self.vm = vm
        self.source = source
        self.departure = departure
    }

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        guard let request = machine.pendingMigration, !request.isLive, (try? machine.checkMovable()) != nil else {
            return action
        }
        switch action {
        case .start, .wait: return .nothing
        case .stop(.powerOff, because: .stopped) where machine.status.isKept:
            return .stop(.powerOff, because: .suspended)
        case .nothing where request.keepsMemory && current?.request == request && current?.stage == .stopping:
            guard let run = vm.run?.state, !run.isGoingDown, !machine.spec.startsCold else { return action }
            suspendError = suspendError ?? run.suspendError
            return suspendError == nil ? .suspend : action
        default: return action
        }
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        if current?.request != machine.pendingMigration {
            await cancel()
            (current, suspendError) = (nil, nil)
        }
        guard let request = machine.pendingMigration, !request.isLive else { return }
        do {
            try machine.checkMovable()
            if let suspendError { throw suspendError }
            guard !vm.slot.state.isUnresponsive else { throw CoveyError(.conflict, "the VM's VMM does not respond") }
        } catch let error as CoveyError {
            try await vm.failMigration(request, error)
            return
        }
        switch current?.stage {
        case nil: prepare(machine, request)
        case .stopping where vm.run != nil: try await stop(machine, request)
        case .stopping: try await send(machine, request)
        case .preparing, .sending: break
        }
    }

    func finish(_ result: Result<Step, CoveyError>) async throws {
        guard let request = current?.request else { return }
        switch result {
        case .success(.prepared): current?.stage = .stopping
        case .success(.moved): break
        case .failure(let error): try await vm.failMigration(request, error)
        }
    }

    private func prepare(_ machine: VirtualMachine, _ request: MigrationRequest) {
        current = (request, .preparing)
        let record =
            machine.status.suspended != nil
            ? "\(vm.layout.suspended(vm.id))/run.json"
            : request.keepsMemory && vm.run != nil ? vm.layout.runRecord(vm.id) : nil
        launch { [vm, source] in
            let run = try await vm.pool.run { try record.map { try readFile($0, limit: 1 << 20) } }
            try await source.prepare(for: request, restoring: run)
            try vm.faults.reach("migrate.prepared")
            return .prepared
        }
    }

    private func stop(_ machine: VirtualMachine, _ request: MigrationRequest) async throws {
        let spec = machine.spec
        guard spec.restartRequest <= machine.status.observedRestart, spec.wanted != .stopped else { return }
        try await vm.store.updateSpec { changed in
            guard changed.restartRequest == spec.restartRequest else { return }
            // A restart shuts the guest down gracefully. Otherwise this run has used up an earlier cold start.
            if request.keepsMemory { changed.startsCold = false } else { changed.restartRequest += 1 }
        }
    }

    private func send(_ machine: VirtualMachine, _ request: MigrationRequest) async throws {
        // A start that was held back midway has nothing open.
        guard machine.status.phase.holdsNothing else {
            if [.scheduled, .preparing].contains(machine.status.phase) {
                try await vm.move(to: .stopped)
                try await vm.store.updateSpec { if $0.wanted != .stopped { $0.startRequest += 1 } }
                vm.post(Reconcile())
            }
            return
        }
        try vm.faults.reach("migrate.stopped")
        current = (request, .sending)
        launch { [source, departure] in
            try await departure.move(machine, for: request) { try await source.sendAll(of: machine, for: request) }
            return .moved
        }
    }
}

extension MachineContext {
    /// Stores that a migration has failed, after which its target cannot get the VM. Errors: ``MachineRebound`` if it has.
    @discardableResult
    func failMigration(_ request: MigrationRequest, _ error: CoveyError) async throws -> VirtualMachine {
        try await store.updateStatus { status in
            if status.migrated?.id != request.id { status.migrated = MigrationOutcome(request, error: error) }
        }
        // Nothing was written, and so nothing compared, if the target had stored the outcome.
        let machine = try await store.load()
        logger.warning("migration failed", metadata: ["error": "\(error)"])
        post(Reconcile())
        return machine
    }
}
