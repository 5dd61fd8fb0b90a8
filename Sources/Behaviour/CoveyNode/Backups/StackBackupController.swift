internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Carries out this node's operations for the backups of stacks: it leads them, or backs up its share.
final class StackBackupController: Sendable {
    private typealias Work = Task<Backup?, any Error>

    private let services: NodeServices
    private let writer: BackupWriter
    /// One upload at a time for each tenant. A copy takes no turn, since other nodes wait for it.
    private let uploads: Turns<String>
    private let loop: ControllerLoop<Operation>
    /// By the operation's target id.
    private let running = Mutex<[String: Work]>([:])
    private var node: NodeContext { services.node }
    private var repositories: Repositories { services.host.repositories }

    init(_ services: NodeServices, writer: BackupWriter, uploads: Turns<String>) {
        self.services = services
        self.writer = writer
        self.uploads = uploads
        loop = ControllerLoop(services.node, isConcurrent: true)
    }

    /// Runs until it is cancelled.
    func run() async throws {
        try await loop.run { id in
            if let operation = try await ifFound({ try await self.repositories.operations.get(id) }) {
                try await self.reconcile(operation)
            }
            return nil
        }
    }

    /// Handles a new or cancelled operation.
    func deliver(_ operation: Operation) {
        if operation.spec.cancelRequested { running.withLock { $0[operation.spec.targetID] }?.cancel() }
        loop.enqueue(operation.metadata.id)
    }

    func isBusy(_ id: String) -> Bool { running.withLock { $0[id] != nil } }

    private func reconcile(_ operation: Operation) async throws {
        guard !operation.status.state.isFinal, operation.spec.node == node.id, let request = operation.spec.stackBackup
        else { return }
        let lead = StackBackupLead(operation, request, services, writer: writer, uploads: uploads)
        let result = await attempt(operation, request, lead)
        // The daemon is stopping. The next one reports that.
        try Task.checkCancellation()
        switch result {
        case .failure(let fault as FaultInjected): throw fault
        case .failure(let error): try await node.overOutages { try await fail(operation, request, lead, error) }
        case .success(let backup):
            let error: CoveyError? = backup?.incompleteness
            try await node.overOutages {
                try await repositories.operations.finish(
                    operation.metadata.id, error == nil ? .succeeded : .failed, error)
            }
            guard let backup else { return }
            do { try await uploads.run(backup.tenant) { try await lead.expire(after: backup) } } catch let error
                as CoveyError
            {
                // The next backup tries again.
                node.logger.warning(
                    "cannot delete old backups", metadata: ["stack": "\(request.whole.name)", "error": "\(error)"])
            }
        }
    }

    private func attempt(_ operation: Operation, _ request: StackBackupRequest, _ lead: StackBackupLead) async
        -> Result<Backup?, any Error>
    {
        let target = operation.spec.targetID
        // It is registered before it can look for a cancellation.
        let work = running.withLock { running in
            let work = Work { try await self.perform(operation, request, lead) }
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

    /// Returns the whole backup if this node leads it.
    private func perform(_ operation: Operation, _ request: StackBackupRequest, _ lead: StackBackupLead) async throws
        -> Backup?
    {
        let id = operation.metadata.id
        guard operation.status.state == .pending else {
            throw CoveyError(
                .failure, "a daemon stopped during the backup of \(operation.spec.target)",
                remedy: "back it up again; earlier backups are not affected")
        }
        guard try await !repositories.operations.get(id).spec.cancelRequested else { throw CancellationError() }
        try await repositories.operations.updateStatus(id) { $0.state = .running }
        guard let share = request.share else { return try await lead.run() }
        try await StackBackupShare(
            operation: operation, request: request, share: share, services: services, writer: writer, uploads: uploads
        ).run()
        return nil
    }

    private func fail(
        _ operation: Operation, _ request: StackBackupRequest, _ lead: StackBackupLead, _ cause: any Error
    )
        async throws
    {
        let id = operation.metadata.id
        let isCancelled = try await ifFound { try await repositories.operations.get(id) }?.spec.cancelRequested ?? true
        var error = isCancelled ? CoveyError(.cancelled, "it was cancelled") : CoveyError.wrapping(cause)
        if cause is MachineRebound {
            error = CoveyError(.conflict, "a VM of the stack has moved meanwhile", remedy: "try again")
        }
        if request.share == nil {
            try await lead.cancelShares()
            // A schedule would otherwise start the next one at once.
            if !isCancelled || request.scheduled {
                try await lead.record { [now = node.clock.now()] in $0.backup.noteFailure(error, at: now) }
            }
        }
        try await repositories.operations.finish(id, isCancelled ? .cancelled : .failed, isCancelled ? nil : error)
    }
}
