package import CoveyModel

/// Pools, and who gets which of their machines.
package struct Pools: ResourceRepository {
    let core: RepositoryCore
    package var table: ResourceTable<Pool> { ResourceTable(core: core) }
    private var machines: Machines { Machines(core) }

    init(_ core: RepositoryCore) { self.core = core }

    /// Makes a pool. Errors: ``ErrorCode/conflict`` for a name that is taken, a snapshot that cannot be used, or a
    /// request id that was used for something else.
    package func create(
        _ tenant: Tenant, name: String, labels: [String: String] = [:], spec: PoolSpec, requestID: String
    ) async throws -> Pool {
        try Names.checkLabel(name, kind: "pool")
        try Request.check(requestID)
        let digest = RecordCoding.digest([
            Array("create pool \(name)".utf8), try RecordCoding.encode(labels), try RecordCoding.encode(spec),
        ])
        let id = core.ids.next(Pool.self)
        let (text, nameKey) = (tenant.description, KeySpace.name(Pool.kind, tenant.description, name))
        return try await core.settle("creating pool \(name)") {
            let there = try await core.store.get(all: [KeySpace.request(text, requestID), nameKey]).entries
            if let first = try await table.firstResult(there[0], requestID: requestID, digest: digest) {
                return first.resource
            }
            if there[1] != nil { throw table.nameTaken(name) }
            let snapshot = try await ResourceTable<Snapshot>(core: core).load(spec.snapshot)
            try snapshot.resource.checkUsable()
            try snapshot.resource.requireNoVolumes(for: "a pool")
            let pool = Pool(
                metadata: Metadata(id: id, name: name, tenant: text, labels: labels, createdAt: core.now()),
                spec: spec, status: PoolStatus(node: snapshot.status.node))
            var draft = Draft()
            draft.create(nameKey, Array(id.description.utf8))
            draft.expect(snapshot.specEntry)
            try table.add(pool, node: nil, uidSlot: nil, to: &draft)
            try table.add(Request(id: requestID, digest: digest), target: id, tenant: text, to: &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? pool.at(result.revision) : nil
        }
    }

    /// Wants another number of machines to wait.
    package func resize(_ id: PoolID, to size: Int, requestID: String) async throws -> Pool {
        try PoolSpec.check(size: size)
        try Request.check(requestID)
        let digest = RecordCoding.digest(["resize", "\(id)", "\(size)"].map { Array($0.utf8) })
        return try await core.settle("changing pool \(id)") {
            guard let tenant = try await table.owner(id) else { throw CoveyError.notFound("pool", "\(id)") }
            var (loaded, others) = try await table.load(tenant, id, with: [KeySpace.request(tenant, requestID)])
            if let first = try await table.firstResult(others[0], requestID: requestID, digest: digest) {
                return first.resource
            }
            loaded.record.spec.size = size
            loaded.record.generation += 1
            var draft = Draft()
            draft.replace(
                loaded.specEntry, try Pool.specFormat.encode(loaded.record, over: loaded.specEntry.value))
            try table.add(Request(id: requestID, digest: digest), target: id, tenant: tenant, to: &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? loaded.resource.at(result.revision) : nil
        }
    }

    /// Changes what was seen. `change` may be called several times.
    @discardableResult
    package func updateStatus(
        _ id: PoolID, change: @Sendable (inout PoolStatus) throws -> Void
    ) async throws -> Pool {
        try await table.updateStatus(id, change: change)
    }

    /// Removes a pool; its node removes the machines that wait in it.
    ///
    /// - Throws: ``ErrorCode/notFound``; ``ErrorCode/conflict`` for a request id that was used for something else.
    package func remove(_ tenant: Tenant, _ reference: String, requestID: String) async throws {
        try Request.check(requestID)
        let digest = RecordCoding.digest(["remove pool", reference].map { Array($0.utf8) })
        if let entry = try await core.store.get(KeySpace.request(tenant.description, requestID)) {
            let earlier = try table.read(entry) { try RequestRecord.format.decode($0) }
            if earlier.digest == digest { return }
            throw CoveyError(
                .conflict, "request id \(requestID) was used for another request", remedy: "use a new request id")
        }
        let id = try await table.resolve(tenant, reference).record.id
        try await table.remove(id) { _, draft in
            try table.add(
                Request(id: requestID, digest: digest), target: id, tenant: tenant.description, to: &draft)
        }
    }

    /// The pools of all tenants, and their changes.
    package func watch() -> ChangeStream<Pool> { table.watch(nil) }

    /// Claims an idle VM: renames and resumes it and counts the hit, in one transaction. Concurrent callers each get their
    /// own.
    ///
    /// - Parameter boot: The present boot of its node, since what waited in an earlier one is gone; nil takes any.
    /// - Returns: Nil where none waits, also for the repeat of a request that a machine was made for then.
    /// - Throws: ``ErrorCode/conflict`` where the name is taken.
    package func take(
        _ pool: Pool, as name: String, _ claim: PoolClaim = PoolClaim(), boot: String? = nil, requestID: String
    ) async throws -> (machine: VirtualMachine, operation: Operation)? {
        try await take(pool, as: name, claim, boot: boot, requestID: requestID) { _, _ in }
    }

    /// Counts a claim that found the pool empty.
    package func countWait(_ id: PoolID) async throws {
        _ = try await ifFound { try await updateStatus(id) { $0.waits += 1 } }
    }

    /// - Parameter also: Changes the VM further, and adds more to the transaction.
    func take(
        _ pool: Pool, as name: String, _ claim: PoolClaim, boot: String?, requestID: String,
        also: (inout Loaded<VirtualMachine>, inout Draft) async throws -> Void
    ) async throws -> (machine: VirtualMachine, operation: Operation)? {
        try Names.check(name, kind: "vm")
        try Request.check(requestID)
        let (id, tenant) = (pool.metadata.id, pool.metadata.tenant)
        let digest = RecordCoding.digest((["take", "\(id)", name] + claim.digestParts).map { Array($0.utf8) })
        let taken = try await core.settle("taking a VM from pool \(pool.metadata.name)") {
            () async throws -> Taken? in
            let table = machines.table
            let nameKey = KeySpace.name(VirtualMachine.kind, tenant, name)
            let there = try await core.store.get(all: [KeySpace.request(tenant, requestID), nameKey]).entries
            if let entry = there[0] {
                // One that found none waiting had a machine made: whoever made it knows the repeat.
                let earlier = try table.read(entry) { try RequestRecord.format.decode($0) }
                guard earlier.digest == digest else { return Taken(pair: nil) }
            }
            if let first = try await table.firstResult(there[0], requestID: requestID, digest: digest),
                let operation = first.operation
            {
                return Taken(pair: (first.resource, operation))
            }
            if there[1] != nil { throw table.nameTaken(name) }
            let waiting = try await table.list(try Tenant(tenant), mention: "\(id)").items.filter {
                $0.spec.pool == id && $0.isReadyInPool(boot: boot) && !$0.spec.deleting
            }
            // Any of them: the first would be wanted by all.
            guard let chosen = waiting.randomElement() else { return Taken(pair: nil) }
            var loaded = try await table.load(chosen.metadata.id)
            guard loaded.resource.isReadyInPool(boot: boot), !loaded.record.spec.deleting else { return nil }
            loaded.record.spec.pool = nil
            claim.apply(to: &loaded.record.spec)
            // A TTL that it was given while it waited is not the claimant's.
            loaded.record.spec.expiresAt = nil
            if let ttl = claim.ttl { loaded.record.spec.setTTL(ttl, at: core.now()) }
            loaded.record.spec.wantStart(cold: false)
            loaded.record.labels[Pool.label] = nil
            loaded.record.labels.merge(claim.labels) { $1 }
            var draft = Draft()
            // The changed status also tells the pool's node to refill it.
            if let counted = try await ifFound({ try await self.table.load(tenant, id).loaded }) {
                var status = counted.status
                status.hits += 1
                try await self.table.replace(counted, status: status, &draft)
            }
            try await also(&loaded, &draft)
            try await machines.give(name, to: &loaded, &draft)
            draft.expect(loaded.statusEntry)
            let operation = table.operation(
                .startMachine, on: loaded.record.metadata(.zero), generation: loaded.record.generation,
                requestID: requestID, node: loaded.record.node)
            try table.add(
                Request(id: requestID, digest: digest, operation: operation), target: loaded.record.id,
                tenant: tenant, to: &draft)
            let result = try await core.store.transact(draft.transaction)
            guard result.succeeded else { return nil }
            return Taken(pair: (loaded.resource.at(result.revision), operation.at(result.revision)))
        }
        return taken.pair
    }

    private struct Taken: Sendable {
        var pair: (machine: VirtualMachine, operation: Operation)?
    }
}

extension PoolClaim {
    /// What tells it from other claims. One without options has the digest that earlier versions stored.
    fileprivate var digestParts: [String] {
        let options =
            labels.map { "label \($0)=\($1)" } + environment.map { "env \($0)=\($1)" }
            + [ttl.map { "ttl \($0.wholeMilliseconds)" }, egress.map { "egress \($0)" }].compactMap(\.self)
        let command = commandExec.map { ["command \($0)"] } ?? []
        let given = secrets.isEmpty ? [] : [secrets.description]
        let more = annotations.map { "annotation \($0)=\($1)" } + (onExpiry.map { ["on expiry \($0.rawValue)"] } ?? [])
        return ["\(removeWhenStopped)"] + options.sorted() + command + more.sorted() + (isolated ? ["isolated"] : [])
            + given + (autoResume.map { ["auto resume \($0.wholeMilliseconds)"] } ?? [])
    }
}

extension Repositories { package var pools: Pools { Pools(core) } }
