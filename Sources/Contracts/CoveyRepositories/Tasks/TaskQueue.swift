package import CoveyModel

/// What the task controller reads and writes. No call's cost grows with the length of the queue.
package struct TaskQueue: Sendable {
    /// The first tasks of a tenant's queue.
    package struct Head: Sendable {
        /// In the order in which they are to start.
        package var tasks: [BatchTask]
        /// How many of the tenant's tasks have a VM.
        package var running: Int
    }

    let core: RepositoryCore
    private var table: ResourceTable<BatchTask> { ResourceTable(core: core) }

    /// Some of the tasks that need a step, the next timer after those, and the revision that they were read at.
    package func due(limit: Int) async throws -> (tasks: [TaskID], wake: Timestamp?, revision: Revision) {
        let due = try await core.store.range(TaskKeys.due, from: nil, limit: limit, at: nil)
        let timers = try await core.store.range(TaskKeys.timers, from: nil, limit: limit, at: nil).entries.map(\.key)
        let now = core.now()
        let expired = timers.prefix { TaskKeys.instant($0) ?? now <= now }
        let ids = (due.entries.map(\.key) + expired).compactMap { TaskID(KeySpace.last($0)) }
        return (Set(ids).sorted(), timers.dropFirst(expired.count).first.flatMap(TaskKeys.instant), due.revision)
    }

    /// Stores what `plan` decides for a task, given its news and, if a quota refuses its children, that refusal.
    package func step(_ id: TaskID, plan: @escaping (BatchTask, [TaskNews], CoveyError?) -> TaskStep) async throws {
        try await core.speculate { try await TaskSteps(core: $0, id: id, plan: plan).take() }
    }

    /// One entry for each tenant that has queued tasks.
    package func heads(limit: Int) async throws -> [Head] {
        var (heads, from) = ([Head](), StoreKey?.none)
        while true {
            let page = try await core.store.range(TaskKeys.queue, from: from, limit: limit, at: nil).entries
            guard let tenant = page.first?.text else { return heads }
            let tasks = try await table.load(indexed: page.filter { $0.text == tenant }).found.map(\.resource)
            let running = try await core.store.list("\(TaskKeys.active)\(tenant)/").entries.count
            heads.append(
                Head(tasks: tasks.filter { $0.status.phase == .queued && !$0.spec.isAborted }, running: running))
            // The character after the slash.
            from = "\(TaskKeys.queue)\(tenant)0"
        }
    }

    /// Gives a queued task its next attempt, in the transaction that creates the VM or takes it from the task's pool.
    ///
    /// - Parameter node: Nil leaves the VM to the placement controller.
    /// - Throws: ``ErrorCode/conflict`` if the task is no longer queued; the errors of creating a VM.
    package func launch(_ task: BatchTask, on node: NodeID?) async throws {
        guard task.spec.pool == nil else { return try await assign(task, on: node) }
        try await core.speculate { try await TaskQueue(core: $0).assign(task, on: node) }
    }

    private func assign(_ task: BatchTask, on node: NodeID?) async throws {
        let (assignment, metadata) = (TaskAssignment(next: task), task.metadata)
        let stem = metadata.name.map { $0 == "." ? "-" : $0 }.prefix(44)
        let name = "\(String(stem))-\(metadata.id.tail(6))-\(assignment.attempt)"
        let requestID = "task-\(metadata.id)-\(assignment.attempt)"
        func begin(_ machine: MachineID, _ draft: inout Draft) async throws {
            let loaded = try await table.load(metadata.tenant, metadata.id).loaded
            var begun = loaded.resource
            guard begun.status.phase == .queued, !begun.spec.isAborted, TaskAssignment(next: begun) == assignment else {
                throw CoveyError(.conflict, "task \(metadata.name) is no longer queued")
            }
            let attempt = TaskAttempt(number: assignment.attempt, machine: machine, createdAt: core.now())
            begun.status.enter(.running, of: begun.spec, at: core.now())
            begun.status.attempts = (begun.status.attempts + [attempt]).suffix(TaskStatus.attemptLimit)
            try await table.write(begun, over: loaded, &draft)
        }
        var spec = task.spec.machine
        spec.task = assignment
        if let id = task.spec.pool, let pool = try await ifFound({ try await Pools(core).get(id) }) {
            var boot: String?
            if let host = pool.status.node { boot = try await Nodes(core: core).get(host).status.bootID }
            let taken = try await Pools(core).take(
                pool, as: name, PoolClaim(), boot: boot, requestID: "\(requestID)/pool"
            ) { machine, draft in
                (machine.record.spec.task, machine.record.spec.placement) = (assignment, spec.placement)
                machine.record.labels.merge(metadata.labels) { $1 }
                SecretChange(added: spec.secrets).apply(to: &machine.record.spec)
                try await begin(machine.record.id, &draft)
            }
            if taken != nil { return }
        }
        if let id = task.spec.snapshot { try await Snapshots(core).get(id).checkUsable() }
        if let root = task.spec.root { spec.files = try await table.load(root).record.spec.machine.files }
        _ = try await Machines(core).create(
            try Tenant(metadata.tenant), name: name, labels: metadata.labels, spec: spec, node: node,
            requestID: requestID, trace: nil, also: begin)
        if let id = task.spec.pool { try await Pools(core).countWait(id) }
    }

    /// Stores why a queued task waits, or with `isFinal` why it can never run.
    package func hold(_ task: BatchTask, reason: String, _ message: String, isFinal: Bool = false) async throws {
        guard isFinal || task.status.reason != reason else { return }
        try await table.update(task.metadata.id) { current, draft in
            guard current.status == task.status else { return false }
            current.status.enter(
                isFinal ? .failed : .queued, of: current.spec, reason: reason, message: message, at: core.now())
            if isFinal { table.wake(task.metadata.id, &draft) }
            return true
        }
    }

    /// Waits until a pass that began at a revision may have another result, or until a time.
    ///
    /// - Parameter isBlocked: Whether tasks remain queued, so that changes of capacity and quota matter too.
    package func waitForChange(after revision: Revision, isBlocked: Bool, until time: Duration, clock: StoreClock)
        async throws
    {
        let capacity = [KeySpace.reservations, KeySpace.nodes, KeySpace.presences, KeySpace.tenants]
        try await core.store.changed(
            [TaskKeys.all] + (isBlocked ? capacity : []), after: revision, until: time, clock: clock)
    }
}
