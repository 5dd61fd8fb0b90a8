package import CoveyModel

/// The records of stacks, and their members.
package struct Stacks: ResourceRepository {
    let core: RepositoryCore
    package var table: ResourceTable<StackRecord> { ResourceTable(core: core) }

    /// Nil if a stack has never needed one.
    package func record(_ tenant: Tenant, _ name: String) async throws -> StackRecord? {
        try await load(tenant, name)?.resource
    }

    /// All stacks of a tenant, also those of which only a record is left.
    package func survey(_ tenant: Tenant) async throws -> [(members: StackMembers, record: StackRecord?)] {
        let records = try await list(tenant).items
        let machines = try await Machines(core).list(tenant)
        let services = try await Services(core: core).list(tenant)
        let volumes = try await Volumes(core).list(tenant)
        let all = StackMembers.all(
            machines: machines.items, services: services.items, volumes: volumes.items,
            networks: try await Networks(core).list(tenant).items, records: records)
        return all.map { members in (members, records.first { $0.metadata.name == members.name }) }
    }

    /// It is empty if there is no such stack.
    package func members(_ tenant: Tenant, _ name: String) async throws -> StackMembers {
        try await survey(tenant).first { $0.members.name == name }?.members ?? StackMembers(name: name)
    }

    /// Changes a stack's record, which is created if there is none. `change` may be called several times.
    @discardableResult
    package func change(_ tenant: Tenant, _ name: String, _ change: (inout StackRecord) throws -> Void) async throws
        -> StackRecord
    {
        try await self.change(tenant, name) { record, _ in try change(&record) }
    }

    /// The same, with more in the transaction.
    @discardableResult
    func change(_ tenant: Tenant, _ name: String, also change: (inout StackRecord, inout Draft) async throws -> Void)
        async throws -> StackRecord
    {
        try Names.check(name, kind: "stack")
        return try await core.settle("changing stack \(name)") {
            var draft = Draft()
            guard var loaded = try await load(tenant, name) else {
                let id = core.ids.next(StackRecord.self)
                var record = StackRecord(
                    metadata: Metadata(id: id, name: name, tenant: "\(tenant)", createdAt: core.now()),
                    spec: StackSpec(series: id), status: StackStatus())
                try await change(&record, &draft)
                draft.create(KeySpace.name(.stack, "\(tenant)", name), Array("\(id)".utf8))
                try table.add(record, node: nil, uidSlot: nil, to: &draft)
                return try await core.store.transact(draft.transaction).succeeded ? record : nil
            }
            var record = loaded.resource
            try await change(&record, &draft)
            if record == loaded.resource { return record }
            loaded.record.spec = record.spec
            loaded.record.generation += 1
            draft.replace(
                loaded.specEntry, try StackRecord.specFormat.encode(loaded.record, over: loaded.specEntry.value))
            try await table.replace(loaded, status: record.status, &draft)
            return try await core.store.transact(draft.transaction).succeeded ? record : nil
        }
    }

    /// Waits until a record changes after a revision, or until a time.
    package func waitForChange(after revision: Revision, until time: Duration, clock: StoreClock) async throws {
        try await core.store.changed(KeySpace.resources(.stack, nil), after: revision, until: time, clock: clock)
    }

    /// Removes the records of stacks that have no members, no schedule, no TTL and nothing unfinished. What was
    /// applied to a network stays as long as the network.
    package func sweep() async throws {
        let idle = try await list().items.filter {
            $0.spec.backups == nil && $0.spec.restore == nil && $0.spec.fork?.expiresAt == nil && $0.unfinished == nil
        }
        for tenant in Set(idle.map(\.metadata.tenant)) {
            for case (let members, let record?) in try await survey(Tenant(tenant))
            where members.isEmpty && idle.contains(record) {
                if record.spec.declaration.applied != nil, !members.networks.isEmpty {
                    // A later VM with a name from the file is no member.
                    try await change(Tenant(tenant), members.name) { current in
                        if current.spec == record.spec { current.spec.declaration.workloads = [:] }
                    }
                    continue
                }
                do {
                    try await table.remove(record.metadata.id) { loaded, _ in
                        if loaded.resource != record { throw CoveyError(.conflict, "the stack has changed") }
                    }
                } catch let error as CoveyError where error.code == .conflict {
                    // The next sweep looks at it again.
                }
            }
        }
    }

    private func load(_ tenant: Tenant, _ name: String) async throws -> Loaded<StackRecord>? {
        let entry = try await core.store.get(KeySpace.name(.stack, "\(tenant)", name))
        guard let id = entry.flatMap({ Identifier<StackRecord>($0.text) }) else { return nil }
        return try await ifFound { try await table.load(id) }
    }
}

extension Machines {
    /// The VMs whose labels name a stack.
    package func list(_ tenant: Tenant, ofStack name: String) async throws -> [VirtualMachine] {
        try await table.list(tenant, mention: "\"\(name)\"").items.filter { $0.metadata.labels.stackName == name }
    }
}

extension StackRecord: StoredResource {
    package static var kind: ResourceKind { .stack }
}

extension Repositories { package var stacks: Stacks { Stacks(core: core) } }
