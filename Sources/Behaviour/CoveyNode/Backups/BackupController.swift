internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Carries out this node's backup operations, one at a time for each tenant.
final class BackupController: Sendable {
    private typealias Work = Task<BackupWriter.Written, any Error>

    private let scheduler: BackupScheduler
    private let audit: BackupAudit
    private let node: NodeContext
    private let repositories: Repositories
    private let writer: BackupWriter
    private let progress: ProgressBoard
    private let loop: ControllerLoop<Operation>
    private let turns = Turns<String>()
    private let stacks: StackBackupController
    /// By the operation's target id.
    private let running = Mutex<[String: Work]>([:])

    init(_ services: NodeServices, progress: ProgressBoard) {
        node = services.node
        repositories = services.host.repositories
        writer = BackupWriter(services)
        stacks = StackBackupController(services, writer: writer, uploads: turns)
        self.progress = progress
        scheduler = BackupScheduler(node, repositories: repositories)
        audit = BackupAudit(node, repositories: repositories, writer: writer, scheduler: scheduler)
        loop = ControllerLoop(node, isConcurrent: true)
    }

    /// Runs until it is cancelled.
    func run() async throws {
        async let scheduling: Void = scheduler.run()
        async let auditing: Void = audit.run()
        async let ofStacks: Void = stacks.run()
        try await loop.run { id in
            if let operation = try await ifFound({ try await self.repositories.operations.get(id) }) {
                try await self.reconcile(operation)
            }
            return nil
        }
        try await scheduling
        try await auditing
        try await ofStacks
    }

    /// Is told of each change of a VM on this node.
    func observe(_ machine: VirtualMachine) {
        scheduler.observe(machine)
        audit.observe(machine)
    }

    /// Handles a new or cancelled operation.
    func deliver(_ operation: Operation) {
        guard operation.spec.kind == .backUpMachine else { return stacks.deliver(operation) }
        if operation.spec.cancelRequested { running.withLock { $0[operation.spec.targetID] }?.cancel() }
        loop.enqueue(operation.metadata.id)
    }

    /// Whether a backup is waiting or being made, by its id.
    func isBusy(_ id: String) -> Bool { running.withLock { $0[id] != nil } || stacks.isBusy(id) }

    private func reconcile(_ operation: Operation) async throws {
        guard !operation.status.state.isFinal, operation.spec.node == node.id, let request = operation.spec.backup
        else {
            return
        }
        defer { scheduler.wake(request.machine) }
        defer { progress.clear(operation.spec.targetID) }
        guard operation.status.state == .pending else {
            let error = CoveyError(
                .failure, "the daemon stopped during the backup of \(operation.spec.target)",
                remedy: "back it up again; earlier backups are not affected")
            return try await fail(operation, request, error)
        }
        let result = await attempt(operation, request)
        // The daemon is stopping. The next one reports that.
        try Task.checkCancellation()
        switch result {
        case .success(let written): try await succeed(operation, written)
        case .failure(let fault as FaultInjected): throw fault
        case .failure(is MachineRebound): try await follow(operation, request)
        case .failure(let error): try await node.overOutages { try await fail(operation, request, .wrapping(error)) }
        }
    }

    private func attempt(_ operation: Operation, _ request: BackupRequest) async -> Result<
        BackupWriter.Written, any Error
    > {
        let target = operation.spec.targetID
        // It is registered before it can look for a cancellation.
        let work = running.withLock { running in
            let work = Work { try await self.write(operation, request) }
            running[target] = work
            return work
        }
        defer { running.withLock { $0[target] = nil } }
        return await withTaskCancellationHandler {
            await work.result
        } onCancel: {
            work.cancel()
        }
    }

    private func write(_ operation: Operation, _ request: BackupRequest) async throws -> BackupWriter.Written {
        let operations = repositories.operations
        let target = operation.spec.targetID
        guard let id = BackupID(target), try await !operations.get(operation.metadata.id).spec.cancelRequested else {
            throw CancellationError()
        }
        return try await turns.run(operation.metadata.tenant) {
            try await operations.updateStatus(operation.metadata.id) { $0.state = .running }
            return try await writer.write(id, request, in: Tenant(operation.metadata.tenant)) { [progress] stage in
                progress.report(target, stage)
            }
        }
    }

    private func succeed(_ operation: Operation, _ written: BackupWriter.Written) async throws {
        let backup = written.backup
        let machine = written.machine
        let state: OperationState = backup.lacks.isEmpty ? .succeeded : .failed
        try await node.overOutages {
            let store = try await ifFound {
                try await repositories.backupStores.single(backup.store, in: Tenant(backup.tenant))
            }
            // It is in a repository that the store no longer names.
            guard store?.spec.location == written.location else {
                return try await finish(operation, state, backup.incompleteness)
            }
            try await repositories.backupRequests.record(for: backup.vmID) { stored in
                var status = stored ?? BackupStatus()
                status.note(backup)
                if backup.scheduled {
                    status.afterRun = machine.status.phase.holdsNothing ? machine.status.runGeneration : nil
                    // Its directories can change while it is stopped, so no generation counts as backed up.
                    let scope: BackupScope = machine.spec.backups?.scope ?? BackupScope()
                    let hasDirectories: Bool = machine.spec.shares.contains {
                        scope.covers($0) && (!scope.needsNames || scope.include.contains($0.plainHostPath))
                    }
                    status.generation = hasDirectories ? 0 : machine.metadata.generation
                }
                stored = status
            }
            try await finish(operation, state, backup.incompleteness)
        }
        do { try await turns.run(backup.tenant) { try await writer.expire(after: backup) } } catch let error
            as CoveyError
        {
            // The next backup tries again.
            node.logger.warning("cannot delete old backups", metadata: ["vm": "\(backup.vmID)", "error": "\(error)"])
        }
    }

    private func fail(_ operation: Operation, _ request: BackupRequest, _ error: CoveyError) async throws {
        let isCancelled = try await repositories.operations.get(operation.metadata.id).spec.cancelRequested
        let failure = isCancelled ? CoveyError(.cancelled, "it was cancelled") : error
        // A schedule would otherwise start the next one at once.
        if !isCancelled || request.scheduled {
            try await repositories.backupRequests.record(for: request.machine) { [now = node.clock.now()] stored in
                var status = stored ?? BackupStatus()
                status.noteFailure(failure, at: now)
                stored = status
            }
        }
        try await finish(operation, isCancelled ? .cancelled : .failed, isCancelled ? nil : error)
    }

    /// Hands the operation to the node that its VM has moved to.
    private func follow(_ operation: Operation, _ request: BackupRequest) async throws {
        let machine = try await ifFound { try await repositories.machines.get(request.machine) }
        guard let target = machine?.status.node else {
            let error = CoveyError(
                .conflict, "\(operation.spec.target) has lost its node", remedy: "see covey vm explain")
            return try await fail(operation, request, error)
        }
        try await repositories.backupRequests.reassign(operation.metadata.id, to: target)
    }

    private func finish(_ operation: Operation, _ state: OperationState, _ error: CoveyError?) async throws {
        try await repositories.operations.finish(operation.metadata.id, state, error)
    }
}
