package import CoveyModel

/// Tasks, as users submit, read and change them.
package struct Tasks: ResourceRepository {
    /// The largest spec without its files. One transaction writes several children, each with a copy.
    private static let specLimit = ByteCount.kibibytes(64)

    let core: RepositoryCore
    package var table: ResourceTable<BatchTask> { ResourceTable(core: core) }

    /// Stores a task. A repeat with the same request id and name returns the first result.
    ///
    /// - Throws: ``ErrorCode/conflict`` if the name is taken or a dependency can never succeed.
    package func create(
        _ tenant: Tenant, name: String, labels: [String: String] = [:], spec: TaskSpec, requestID: String
    ) async throws -> BatchTask {
        try Names.checkLabel(name, kind: "task")
        try Request.check(requestID)
        var bare = spec
        bare.machine.files = []
        guard try RecordCoding.encode(bare).count <= Self.specLimit.bytes else {
            throw CoveyError(
                .invalid, "the task's command and options exceed \(Self.specLimit.rounded)",
                remedy: "pass large input with --file")
        }
        let digest = RecordCoding.digest([
            Array("create task \(name)".utf8), try RecordCoding.encode(spec.program),
            try RecordCoding.encode(spec.options),
        ])
        let metadata = Metadata(
            id: core.ids.next(BatchTask.self), name: name, tenant: "\(tenant)", labels: labels, createdAt: core.now())
        let keys = [KeySpace.request("\(tenant)", requestID), KeySpace.name(.task, "\(tenant)", name)]
        return try await core.settle("creating task \(name)") {
            let there = try await core.store.get(all: keys).entries
            if let first = try await table.firstResult(there[0], requestID: requestID, digest: digest) {
                return first.resource
            }
            if there[1] != nil { throw table.nameTaken(name) }
            var draft = Draft()
            if let image = spec.machine.imageID { try await Images(core).expectKept(image, &draft) }
            let awaited = try await subscribe(metadata.id, to: spec.after, &draft)
            let task = BatchTask(metadata: metadata, spec: spec, status: TaskStatus().begun(spec, awaiting: awaited))
            try table.insert(task, &draft)
            try table.add(Request(id: requestID, digest: digest), target: metadata.id, tenant: "\(tenant)", to: &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? task.at(result.revision) : nil
        }
    }

    /// Returns the dependencies that are still to succeed. One that has been removed no longer counts.
    private func subscribe(_ id: TaskID, to dependencies: [TaskID], _ draft: inout Draft) async throws -> [TaskID] {
        var awaited: [TaskID] = []
        for dependency in dependencies {
            guard let other = try await ifFound({ try await table.load(dependency) }), other.status.phase != .succeeded
            else { continue }
            let name = other.record.name
            guard !other.status.phase.isFinal, other.record.spec.options.schedule == nil else {
                let isFinal = other.status.phase.isFinal
                throw CoveyError(
                    .conflict, "task \(name) \(isFinal ? "did not succeed" : "is a schedule, which never finishes")",
                    remedy: isFinal ? "run it again first: covey task retry \(name)" : "name one of its runs",
                    resource: ResourceReference("task", name))
            }
            table.subscribe(id, to: other, isParent: false, &draft)
            awaited.append(dependency)
        }
        return awaited
    }

    /// Errors: ``ErrorCode/conflict`` if an unfinished task or a schedule needs a volume, a network or a snapshot.
    package func checkUnused<Kind>(_ resource: Metadata<Kind>, kind: String) async throws {
        let id = resource.id.description
        let users = try await table.list(nil, mention: id).items.filter { task in
            let machine = task.spec.machine
            let needed =
                machine.volumes.map(\.volumeID?.description) + machine.networks.map(\.networkID?.description)
                + [task.spec.snapshot?.description]
            return !task.status.phase.isFinal && needed.contains(id)
        }
        guard !users.isEmpty else { return }
        // A parent's name sorts before those of its children.
        guard let name = users.filter({ $0.metadata.tenant == resource.tenant }).map(\.metadata.name).min() else {
            throw CoveyError.usedByOtherTenant(kind, resource.name)
        }
        throw CoveyError(
            .conflict, "\(kind) \(resource.name) is used by task \(name)",
            remedy: "wait for the task, or cancel it: covey task cancel \(name)",
            resource: ResourceReference(kind, resource.name))
    }

    /// Some of the submitted tasks, or of the children of one, by name. `next` is the `token` of the rest, or empty.
    package func page(_ tenant: Tenant, parent: String?, token: String, limit: Int) async throws
        -> (tasks: [BatchTask], next: String)
    {
        let prefix = KeySpace.name(.task, "\(tenant)", parent.map { "\($0)." } ?? "")
        func suffix(_ key: StoreKey) -> Substring { key.text.dropFirst(prefix.text.count) }
        var (ids, from): ([TaskID], StoreKey?) = ([], "\(prefix)\(token)")
        while let start = from, ids.count < limit {
            let page = try await core.store.range(prefix, from: start, limit: limit - ids.count, at: nil)
            ids += page.entries.filter { !suffix($0.key).contains(".") }.compactMap { TaskID($0.text) }
            from = page.next
            // The slash follows the dot, so this skips a task's descendants.
            if from != nil, let last = page.entries.last.map({ suffix($0.key) }), let dot = last.firstIndex(of: ".") {
                from = "\(prefix)\(last[..<dot])/"
            }
        }
        let tasks = try await table.load(all: ids.map { ("\(tenant)", $0) }).found.map(\.resource)
        return (tasks, from.map { String(suffix($0)) } ?? "")
    }

    /// Those of the ids that belong to no task.
    package func missing(among ids: [TaskID]) async throws -> [TaskID] {
        let known: [TaskID: String] = try await tenants(of: ids)
        return ids.filter { known[$0] == nil }
    }

    /// The tenant of each id that belongs to a task.
    package func tenants(of ids: [TaskID]) async throws -> [TaskID: String] {
        var tenants: [TaskID: String] = [:]
        for start in stride(from: 0, to: ids.count, by: 64) {
            let batch = ids[start...].prefix(64)
            let entries = try await core.store.get(all: batch.map { KeySpace.owner($0) }).entries
            for (id, entry) in zip(batch, entries) { tenants[id] = entry?.text }
        }
        return tenants
    }

    /// By tenant. With a tenant it reads only that one's keys.
    package func counts(_ tenant: Tenant? = nil) async throws -> [String: TaskCounts] {
        var counts: [String: TaskCounts] = [:]
        for (prefix, path) in [(TaskKeys.active, \TaskCounts.running), (TaskKeys.queue, \TaskCounts.queued)] {
            for entry in try await core.store.list(tenant.map { "\(prefix)\($0)/" } ?? prefix).entries {
                counts[entry.text, default: TaskCounts()][keyPath: path] += 1
            }
        }
        return counts
    }

    /// One task and its changes. A listing is empty if the task does not exist.
    package func watch(_ task: Metadata<BatchTask>) -> ChangeStream<BatchTask> { table.watch(one: task) }

    /// Ends a task and its children; idempotent. One that has its result keeps it.
    ///
    /// - Parameter deletes: Whether it is removed afterwards.
    @discardableResult
    package func cancel(_ id: TaskID, deletes: Bool = false) async throws -> BatchTask {
        try await table.update(id) { task, draft in
            guard deletes ? !task.spec.deleting : !task.spec.cancelled && !task.status.phase.isFinal else {
                return false
            }
            if deletes { task.spec.deleting = true } else { task.spec.cancelled = true }
            table.wake(id, &draft)
            return true
        }
    }

    /// Runs a failed or cancelled task again; of an array, the tasks that have not succeeded.
    package func retry(_ id: TaskID, requestID: String) async throws -> BatchTask {
        try Request.check(requestID)
        let digest = RecordCoding.digest([Array("retry task \(id)".utf8)])
        return try await table.update(id) { task, draft in
            let (tenant, name, phase) = (task.metadata.tenant, task.metadata.name, task.status.phase)
            let entry = try await core.store.get(KeySpace.request(tenant, requestID))
            if try await table.firstResult(entry, requestID: requestID, digest: digest) != nil { return false }
            guard phase == .failed || phase == .cancelled, !task.spec.deleting else {
                throw CoveyError(
                    .conflict, "the state of task \(name) is \(task.spec.deleting ? "deleting" : phase.rawValue)",
                    remedy: "only a failed or cancelled task can be retried", resource: ResourceReference("task", name))
            }
            guard task.spec.index == nil else {
                let array = name.split(separator: ".").dropLast().joined(separator: ".")
                throw CoveyError(
                    .conflict, "task \(name) is part of an array",
                    remedy: "retry all of its tasks that did not succeed: covey task retry \(array)")
            }
            task.spec.cancelled = false
            task.status = task.status.begun(task.spec, awaiting: try await subscribe(id, to: task.spec.after, &draft))
            table.wake(id, &draft)
            try table.add(Request(id: requestID, digest: digest), target: id, tenant: tenant, to: &draft)
            return true
        }
    }
}

extension Repositories { package var tasks: Tasks { Tasks(core: core) } }
