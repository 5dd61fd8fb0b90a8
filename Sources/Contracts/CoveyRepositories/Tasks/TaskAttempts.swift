internal import CoveyModel

/// What the node of an attempt's VM, or whoever removes that VM, writes into the task.
struct TaskAttempts: Sendable {
    let core: RepositoryCore
    private var table: ResourceTable<BatchTask> { ResourceTable(core: core) }

    /// Stores that the command is about to start; idempotent. Returns when that was first stored.
    func start(_ assignment: TaskAssignment, on node: NodeID) async throws -> Timestamp {
        let name = try await Nodes(core: core).name(of: node)
        let task = try await table.update(assignment.task) { task, _ in
            guard var attempt = task.status.openAttempt, attempt.number == assignment.attempt else {
                throw CoveyError.notFound("attempt", "\(assignment.attempt) of task \(task.metadata.name)")
            }
            guard attempt.startedAt == nil else { return false }
            (attempt.startedAt, attempt.node, attempt.nodeName) = (core.now(), node, name)
            task.status.attempts[task.status.attempts.count - 1] = attempt
            return true
        }
        return task.status.attempts.last?.startedAt ?? core.now()
    }

    /// Adds the result to the transaction that removes the VM. Nil means that the command had none.
    func end(of machine: VirtualMachine, with result: AttemptResult?, _ draft: inout Draft) async throws {
        guard let assignment = machine.spec.task else { return }
        let loaded: Loaded<BatchTask>
        do { loaded = try await table.load(machine.metadata.tenant, assignment.task).loaded } catch let error
            as CoveyError where error.code == .notFound || error.code == .corrupt
        {
            // A VM can always be deleted.
            return
        }
        var task = loaded.resource
        guard var attempt = task.status.openAttempt, attempt.machine == machine.metadata.id else { return }
        attempt.endedAt = core.now()
        attempt.result =
            result ?? (task.spec.isAborted ? AttemptResult(.cancelled) : AttemptResult(interrupted: machine))
        task.status.attempts[task.status.attempts.count - 1] = attempt
        try await table.write(task, over: loaded, &draft)
        table.wake(assignment.task, &draft)
    }
}
