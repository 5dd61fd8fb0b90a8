internal import CoveyModel

/// What restored records would have the cluster delete or hand out without a further command.
///
/// Its owner may have decided otherwise since the backup, so all of it is called off before any daemon reads them.
struct PendingDeletions {
    private let repositories: Repositories
    private var core: RepositoryCore { repositories.core }

    init(_ repositories: Repositories) { self.repositories = repositories }

    /// Idempotent.
    func callOff() async throws {
        // The disk of a task's VM is temporary, and a user has asked for each deletion that has begun.
        for machine in try await repositories.machines.list().items
        where machine.spec.task == nil && !machine.spec.deleting {
            var changed = machine
            guard !changed.callOffDeletion(at: core.now()).isEmpty else { continue }
            try await change(machine.metadata.id) { loaded in
                var changed = loaded.resource
                let reasons = changed.callOffDeletion(at: core.now())
                loaded.record.spec = changed.spec
                loaded.record.labels = changed.metadata.labels
                return reasons
            }
        }
        for snapshot in try await repositories.snapshots.list().items
        where snapshot.metadata.labels[SnapshotSchedule.label] != nil {
            try await change(snapshot.metadata.id) { loaded in
                loaded.record.labels[SnapshotSchedule.label] = nil
                return ["its schedule no longer deletes it"]
            }
        }
        try await keepStacks()
        try await distrustProtection()
        // A VM whose start fails is deleted for as long as its creation is unfinished. A backup would be made twice.
        for operation in try await repositories.operations.list().items
        where [.createMachine, .cloneMachine, .backUpMachine, .backUpStack, .forkStack].contains(operation.spec.kind)
            && !operation.status.state.isFinal
        {
            try await repositories.operations.updateStatus(operation.metadata.id) { $0.state = .cancelled }
        }
    }

    /// A fork that the store has as unfinished may have become whole, and a TTL may have been extended.
    private func keepStacks() async throws {
        for stack in try await repositories.stacks.list().items {
            try await change(stack.metadata.id) { loaded in
                let before = loaded.record.spec
                loaded.record.spec.removal = nil
                loaded.record.spec.fork?.deadline = nil
                loaded.record.spec.fork?.expiresAt = nil
                return loaded.record.spec == before ? [] : ["it is not removed until someone asks for that"]
            }
        }
    }

    /// The schedules that later VMs get must keep the existing backups too, and a volume may have changed since its replica.
    private func distrustProtection() async throws {
        let now = core.now()
        for volume in try await repositories.volumes.list().items
        where volume.status.backups != nil || volume.status.replication != nil {
            try await repositories.volumes.updateStatus(volume.metadata.id) { status in
                status.backups?.schedule.retainsBefore = now
                status.replication?.replica?.outdated = true
            }
        }
        for stack in try await repositories.stacks.list().items where stack.spec.backups != nil {
            try await change(stack.metadata.id) { loaded in
                loaded.record.spec.backups?.retainsBefore = now
                return ["its schedule no longer deletes the existing backups"]
            }
        }
        for service in try await repositories.services.list().items where service.spec.backups != nil {
            try await change(service.metadata.id) { loaded in
                loaded.record.spec.backups?.retainsBefore = now
                return ["its schedule no longer deletes the existing backups"]
            }
        }
    }

    /// Writes a spec, and an event with the changes that `body` returns.
    @_semantics("optimize.sil.specialize.generic.never")
    private func change<Resource: StoredResource>(
        _ id: Identifier<Resource>, _ body: (inout Loaded<Resource>) -> [String]
    ) async throws {
        let table = ResourceTable<Resource>(core: core)
        try await core.settle("keeping \(table.noun) \(id)") { () async throws -> Void? in
            var loaded = try await table.load(id)
            let changes = body(&loaded)
            if changes.isEmpty { return () }
            var draft = Draft()
            draft.replace(loaded.specEntry, try Resource.specFormat.encode(loaded.record, over: loaded.specEntry.value))
            let message = "the store was restored, so \(changes.joined(separator: ", and "))"
            try await table.tell([Happening(.conditionChanged, message, detail: "restore")], loaded, &draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }
}

extension VirtualMachine {
    /// Returns what has changed, for people.
    fileprivate mutating func callOffDeletion(at now: Timestamp) -> [String] {
        let canSuspend = status.driver ?? spec.driver != .cloudHypervisor && spec.shares.isEmpty
        let action: ExpiryAction = canSuspend ? .suspend : .stop
        var changes: [String] = []
        if spec.pool != nil {
            spec.pool = nil
            metadata.labels[Pool.label] = nil
            spec.expiresAt = now
            spec.onExpiry = action
            changes.append("it leaves its pool, from which someone may have taken it")
        }
        if spec.expiresAt != nil, spec.isDeletedAtExpiry {
            spec.onExpiry = action
            changes.append("its TTL will \(action.rawValue) it instead of deleting it")
        }
        if spec.removeWhenStopped {
            spec.removeWhenStopped = false
            changes.append("it is kept when it stops")
        }
        if spec.backups != nil, spec.backups?.retainsBefore != now {
            spec.backups?.retainsBefore = now
            changes.append("its schedule no longer deletes the existing backups")
        }
        return changes
    }
}
