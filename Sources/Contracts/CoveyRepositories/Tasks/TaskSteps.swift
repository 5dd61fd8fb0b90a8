internal import CoveyModel

/// Stores one step of a task in one transaction: its status, the news it has read, its new children, and its result for
/// those who wait for it.
struct TaskSteps {
    typealias Plan = (BatchTask, [TaskNews], _ refusal: CoveyError?) -> TaskStep

    /// With ``TaskStep/childLimit`` these keep a transaction within the store's limits.
    private static let (newsLimit, subscriberLimit) = (20, 20)

    let core: RepositoryCore
    let id: TaskID
    let plan: Plan
    private var table: ResourceTable<BatchTask> { ResourceTable(core: core) }

    func take() async throws {
        var refusal: CoveyError?
        try await core.settle("advancing task \(id)") { () async throws -> Void? in
            do { return try await attempt(refusal) ? () : nil } catch let error as CoveyError
                where error.code == .exhausted && error.resource?.kind == "tenant" && refusal == nil
            {
                refusal = error
                return nil
            }
        }
    }

    private func attempt(_ refusal: CoveyError?) async throws -> Bool {
        var draft = Draft()
        // It is read first: whoever writes something for this task later also rewrites it.
        let due = try await core.store.get(TaskKeys.due(id))
        draft.compares.append(.modRevision(TaskKeys.due(id), due?.modRevision ?? .zero))
        let loaded = try await ifFound { try await table.load(id) }
        var (news, continues) = ([TaskNews](), false)
        if loaded.map({ $0.record.spec.hasChildren || !$0.record.spec.after.isEmpty }) ?? true {
            let inbox = try await core.store.range(TaskKeys.inbox(id), from: nil, limit: Self.newsLimit, at: nil)
            (news, continues) = (try inbox.entries.map { try TaskKeys.newsFormat.decode($0.value) }, inbox.next != nil)
            for entry in inbox.entries { draft.delete(entry.key) }
            for item in news where item.isChild { draft.delete(TaskKeys.child(item.sender, of: id)) }
        }
        if let loaded {
            let step = plan(loaded.resource, news, refusal)
            let isUnfinished = try await apply(step, to: loaded, mayRemove: !continues, &draft)
            continues = continues || isUnfinished || step.continues
        }
        if continues { table.wake(id, &draft) } else { draft.delete(TaskKeys.due(id)) }
        return try await core.store.transact(draft.transaction).succeeded
    }

    /// Returns whether something is left for another step.
    private func apply(_ step: TaskStep, to loaded: Loaded<BatchTask>, mayRemove: Bool, _ draft: inout Draft)
        async throws -> Bool
    {
        var task = loaded.resource
        task.status = step.status
        if step.aborts { try await abort(task) }
        for child in step.children { try await start(child, of: task, &draft) }
        var isUnfinished = task.status.phase.isFinal ? try await announce(task, &draft) : false
        if step.removes, mayRemove, !isUnfinished {
            if task.spec.hasChildren, !task.spec.deleting {
                // From here on it cannot be retried.
                (task.spec.deleting, isUnfinished) = (true, true)
            } else if try await removeChildren(of: task) {
                remove(loaded, &draft)
                return false
            } else {
                isUnfinished = true
            }
        }
        try await table.write(task, over: loaded, &draft)
        return isUnfinished
    }

    private func abort(_ task: BatchTask) async throws {
        if let machine = task.status.openAttempt?.machine {
            _ = try await ifFound {
                try await Machines(core).updateSpec(machine) { spec in
                    spec.wanted = .stopped
                    spec.markDeleted(because: .requested)
                }
            }
        }
        for child in try await table.load(indexed: core.store.list(TaskKeys.children(of: id)).entries).found
        where !child.record.spec.isAborted {
            _ = try await ifFound { try await Tasks(core: core).cancel(child.record.id) }
        }
    }

    private func start(_ child: TaskStep.Child, of parent: BatchTask, _ draft: inout Draft) async throws {
        let tenant = parent.metadata.tenant
        let childID: TaskID
        if let entry = try await core.store.get(KeySpace.name(.task, tenant, child.name)),
            let known = TaskID(entry.text)
        {
            let loaded = try await table.load(tenant, known).loaded
            var task = loaded.resource
            if [.failed, .cancelled].contains(task.status.phase), !task.spec.deleting {
                (task.spec.cancelled, task.status) = (false, task.status.begun(task.spec, awaiting: []))
            }
            try await table.write(task, over: loaded, &draft)
            table.subscribe(id, to: loaded, isParent: true, &draft)
            childID = known
        } else {
            childID = core.ids.next(BatchTask.self)
            let metadata = Metadata(
                id: childID, name: child.name, tenant: tenant, labels: parent.metadata.labels, createdAt: core.now())
            try table.insert(
                BatchTask(metadata: metadata, spec: child.spec, status: TaskStatus().begun(child.spec, awaiting: [])),
                &draft)
            draft.put(TaskKeys.subscriber(id, of: childID), TaskKeys.child)
        }
        draft.put(TaskKeys.child(childID, of: id), Array(tenant.utf8))
    }

    /// Tells subscribers the result. Returns whether more of them are left.
    private func announce(_ task: BatchTask, _ draft: inout Draft) async throws -> Bool {
        let page = try await core.store.range(
            TaskKeys.subscribers(of: id), from: nil, limit: Self.subscriberLimit, at: nil)
        for entry in page.entries {
            draft.delete(entry.key)
            guard let recipient = TaskID(KeySpace.last(entry.key)) else { continue }
            let news = TaskNews(
                sender: id, name: task.metadata.name, phase: task.status.phase, isChild: entry.value == TaskKeys.child)
            draft.put(TaskKeys.news(for: recipient, from: id), try TaskKeys.newsFormat.encode(news))
            table.wake(recipient, &draft)
        }
        return page.next != nil
    }

    /// Deletes some of its descendants. Returns whether it had none.
    private func removeChildren(of task: BatchTask) async throws -> Bool {
        guard task.spec.hasChildren else { return true }
        let prefix = KeySpace.name(.task, task.metadata.tenant, "\(task.metadata.name).")
        let children = try await core.store.range(prefix, from: nil, limit: 32, at: nil).entries
        for child in children.compactMap({ TaskID($0.text) }) {
            _ = try await ifFound { try await Tasks(core: core).cancel(child, deletes: true) }
            try await TaskSteps(core: core, id: child, plan: plan).take()
        }
        return children.isEmpty
    }

    private func remove(_ loaded: Loaded<BatchTask>, _ draft: inout Draft) {
        for entry in [loaded.specEntry, loaded.statusEntry] {
            draft.expect(entry)
            draft.delete(entry.key)
        }
        draft.delete(KeySpace.owner(id))
        draft.delete(KeySpace.name(.task, loaded.record.tenant, loaded.record.name))
        for key in TaskKeys.implied(by: loaded.resource) { draft.delete(key) }
    }
}
