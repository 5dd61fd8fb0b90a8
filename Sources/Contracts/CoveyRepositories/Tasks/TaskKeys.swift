internal import CoveyModel

/// The indexes of tasks, which let the controller read only what it has to act on: `docs/adr/0061-tasks.md`.
enum TaskKeys {
    static let all: StoreKey = "tasks/"

    /// The tasks that need a step. Rewriting a key makes a step that has read it start again.
    static let due: StoreKey = "tasks/due/"
    static func due(_ id: TaskID) -> StoreKey { "\(due)\(id)" }

    /// By tenant, then by falling priority, then by age.
    static let queue: StoreKey = "tasks/queue/"
    /// The tasks with an open attempt, by tenant.
    static let active: StoreKey = "tasks/active/"
    /// By ``TaskStatus/wakeAt``.
    static let timers: StoreKey = "tasks/timer/"

    /// Who is to be told a task's result. The value is ``child`` or empty.
    static func subscribers(of id: TaskID) -> StoreKey { "tasks/subscriber/\(id)/" }
    static func subscriber(_ recipient: TaskID, of id: TaskID) -> StoreKey { "\(subscribers(of: id))\(recipient)" }
    static let child = Array("child".utf8)

    /// The results that a task has not taken in yet.
    static func inbox(_ id: TaskID) -> StoreKey { "tasks/inbox/\(id)/" }
    static func news(for id: TaskID, from sender: TaskID) -> StoreKey { "\(inbox(id))\(sender)" }
    static let newsFormat = RecordFormat<TaskNews>("task.news")

    /// The children whose results a task has not taken in yet.
    static func children(of id: TaskID) -> StoreKey { "tasks/child/\(id)/" }
    static func child(_ child: TaskID, of id: TaskID) -> StoreKey { "\(children(of: id))\(child)" }

    /// The keys that a status implies.
    static func implied(by task: BatchTask) -> [StoreKey] {
        let (id, tenant, status) = (task.metadata.id, task.metadata.tenant, task.status)
        let rank = Placement.priorities.upperBound - (task.spec.machine.placement?.priority ?? 0)
        var keys: [StoreKey] = []
        if status.phase == .queued {
            let age = KeySpace.padded(task.metadata.createdAt.milliseconds, 15)
            keys.append(
                "\(queue)\(tenant)/\(KeySpace.padded(Int64(rank), 4))/\(age)-\(KeySpace.padded(Int64(task.spec.index ?? 0), 6))/\(id)"
            )
        }
        if status.openAttempt != nil { keys.append("\(active)\(tenant)/\(id)") }
        if let wakeAt = status.wakeAt { keys.append("\(timers)\(KeySpace.padded(wakeAt.milliseconds, 15))/\(id)") }
        return keys
    }

    /// The instant of a timer's key.
    static func instant(_ key: StoreKey) -> Timestamp? {
        key.text.split(separator: "/").dropFirst(2).first.flatMap { Int64($0) }.map { Timestamp(milliseconds: $0) }
    }
}

/// Every write of a task goes through these, which keep its index keys in line with its status.
extension ResourceTable<BatchTask> {
    /// Adds a new task.
    func insert(_ task: BatchTask, _ draft: inout Draft) throws {
        let metadata = task.metadata
        draft.create(KeySpace.name(.task, metadata.tenant, metadata.name), Array("\(metadata.id)".utf8))
        try add(task, node: nil, uidSlot: nil, to: &draft)
        for key in TaskKeys.implied(by: task) { draft.put(key, Array(metadata.tenant.utf8)) }
        if task.status.phase != .queued { wake(metadata.id, &draft) }
    }

    /// Adds a change of the spec or the status, which holds only while neither has changed since it was read.
    func write(_ task: BatchTask, over loaded: Loaded<BatchTask>, _ draft: inout Draft) async throws {
        if task.spec == loaded.record.spec {
            draft.expect(loaded.specEntry)
        } else {
            var record = loaded.record
            (record.spec, record.generation) = (task.spec, record.generation + 1)
            draft.replace(loaded.specEntry, try BatchTask.specFormat.encode(record, over: loaded.specEntry.value))
        }
        guard task.status != loaded.status else { return draft.expect(loaded.statusEntry) }
        try await replace(loaded, status: task.status, &draft)
        let (old, new) = (TaskKeys.implied(by: loaded.resource), TaskKeys.implied(by: task))
        for key in old where !new.contains(key) { draft.delete(key) }
        for key in new where !old.contains(key) { draft.put(key, Array(loaded.record.tenant.utf8)) }
    }

    /// Adds the request for a step.
    func wake(_ id: TaskID, _ draft: inout Draft) {
        let operation = StoreOperation.put(TaskKeys.due(id), [])
        if !draft.operations.contains(operation) { draft.operations.append(operation) }
    }

    /// Adds that a task is to be told another's result, which that may have already.
    func subscribe(_ recipient: TaskID, to sender: Loaded<BatchTask>, isParent: Bool, _ draft: inout Draft) {
        draft.expect(sender.specEntry)
        draft.put(TaskKeys.subscriber(recipient, of: sender.record.id), isParent ? TaskKeys.child : [])
        wake(sender.record.id, &draft)
    }

    /// Changes a task in one transaction. `change` may be called several times, and returns false to write nothing.
    @discardableResult
    func update(_ id: TaskID, _ change: (inout BatchTask, inout Draft) async throws -> Bool) async throws -> BatchTask {
        try await core.settle("changing task \(id)") {
            let loaded = try await load(id)
            var (task, draft) = (loaded.resource, Draft())
            guard try await change(&task, &draft) else { return loaded.resource }
            try await write(task, over: loaded, &draft)
            return try await core.store.transact(draft.transaction).succeeded ? task : nil
        }
    }
}
