internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Sends a running VM to another node. If that takes it over, the worker ends, and its ``Handover`` cleans up.
///
/// The guest runs here again only after the store has ruled out the takeover.
final class LiveMigrationJob: MachineJob, PreplanHook, ReconcileHook {
    enum Step: Hashable, Sendable { case prepared, sent }

    private struct Attempt {
        let request: MigrationRequest
        var isPrepared = false
        /// The VM and its run, once the VMM has been told to send.
        var sending: (machine: VirtualMachine, run: ActiveRun, vmm: any MigratingVMM)?
    }

    let vm: MachineContext
    let task = JobTask()
    private let source: CopySource
    private let saved: SavedMemory
    private let replication: ReplicationJob
    private var attempt: Attempt?

    init(_ vm: MachineContext, source: CopySource, saved: SavedMemory, replication: ReplicationJob) {
        self.vm = vm
        self.source = source
        self.saved = saved
        self.replication = replication
    }

    /// Ends an attempt that can no longer succeed, so that the planner can act on what has changed.
    func preplan() async throws {
        guard let current = attempt, var machine = try await ifFound({ try await vm.store.load() }) else { return }
        if let before = current.sending?.machine, machine.pendingMigration == current.request,
            !machine.continues(before)
        {
            let changed = CoveyError(
                .conflict, "vm \(machine.metadata.name) changed while it was copied", remedy: "try again")
            machine = try await vm.failMigration(current.request, changed)
        }
        guard machine.pendingMigration != current.request else { return }
        await cancel()
        if let (_, run, vmm) = current.sending, run === vm.run, !machine.spec.deleting, !run.state.isGoingDown {
            // A VMM that has died or hangs must not keep the planner from stopping it.
            do { try await vmm.abortSending() } catch let error as CoveyError {
                vm.logger.warning("cannot end a migration in the VMM", metadata: ["error": "\(error)"])
            }
        }
        current.sending?.run.note(.saving(false))
        attempt = nil
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard let request = machine.pendingMigration, request.isLive, !isRunning, attempt?.sending == nil else {
            return
        }
        do {
            try machine.checkMovable()
            guard let run = vm.run, let vmm = run.vmm as? any MigratingVMM, machine.obstacleToLiveMigration == nil,
                !run.state.isGoingDown, !run.state.isSaving
            else {
                throw CoveyError(.conflict, "vm \(machine.metadata.name) is no longer running", remedy: "try again")
            }
            let record = try await saved.checkSavable(machine, run).1
            guard attempt?.request == request, attempt?.isPrepared == true else { return prepare(request, record) }
            guard !replication.mayCapture(machine), vm.node.leases.allows(.migration, on: .root(vm.id)) else { return }
            attempt?.sending = (machine, run, vmm)
            // This keeps the planner from resuming the guest.
            run.note(.saving(true))
            launch { [sender = LiveSender(source, machine, record, from: vmm)] in
                try await sender.send(request)
                return .sent
            }
        } catch let error as CoveyError where !error.isOutage { try await vm.failMigration(request, error) }
    }

    func finish(_ result: Result<Step, CoveyError>) async throws {
        guard let request = attempt?.request else { return }
        switch result {
        case .success(.prepared): attempt?.isPrepared = true
        case .success(.sent): break
        case .failure(let error): try await vm.failMigration(request, error)
        }
    }

    private func prepare(_ request: MigrationRequest, _ record: RunRecord) {
        attempt = Attempt(request: request)
        launch { [source] in
            try await source.prepare(for: request, restoring: try record.encoded())
            return .prepared
        }
    }
}
