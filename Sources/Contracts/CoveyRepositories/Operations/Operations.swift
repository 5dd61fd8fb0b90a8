package import CoveyModel

/// Operations. They are made by the calls that change what is wanted.
package struct Operations: ResourceRepository, ExpiringRecords {
    private let core: RepositoryCore
    package var table: ResourceTable<Operation> { ResourceTable(core: core) }

    init(_ core: RepositoryCore) { self.core = core }

    /// Finished operations stay so long,
    package static let retention = Duration.seconds(24 * 3600)
    /// and at most so many of each tenant.
    package static let bound = 1000

    /// The operations of a node on a thing, by its id, that are not final.
    package func listUnfinished(node: NodeID, target: String) async throws -> Listing<Operation> {
        var listing = try await table.list(nil, mention: target)
        listing.items.removeAll { $0.spec.targetID != target || $0.spec.node != node || $0.status.state.isFinal }
        return listing
    }

    /// The newest operation of a kind on a thing, by its id; nil where there is none, or none any more.
    package func latest(_ kind: OperationKind, target: String) async throws -> Operation? {
        try await table.list(nil, mention: target).items.last { $0.spec.targetID == target && $0.spec.kind == kind }
    }

    /// Changes how far it is; a final state stays (``ErrorCode/conflict``), and ``OperationStatus/finishedAt`` is set
    /// with it. `change` has to be idempotent and may be called several times.
    @discardableResult
    package func updateStatus(
        _ id: OperationID, change: @Sendable (inout OperationStatus) throws -> Void
    ) async throws -> Operation {
        try await table.updateStatus(id) { status in
            let old = status
            try change(&status)
            if status == old { return }
            if old.state.isFinal { throw Operations.isFinal(id, old.state) }
            if status.state.isFinal && status.finishedAt == nil { status.finishedAt = core.now() }
        }
    }

    /// Ends an operation, unless it has ended or is gone.
    package func finish(_ id: OperationID, _ state: OperationState, _ error: CoveyError?) async throws {
        do {
            try await updateStatus(id) { status in
                status.state = state
                status.error = error
            }
        } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
            // A restore of the store or the removal of its node has ended it.
        }
    }

    /// Stores the wish to take it back; idempotent. Errors: ``ErrorCode/conflict`` where it is final.
    @discardableResult
    package func requestCancel(_ id: OperationID) async throws -> Operation {
        try await core.settle("cancelling operation \(id)") {
            var loaded = try await table.load(id)
            if loaded.record.spec.cancelRequested { return loaded.resource }
            if loaded.status.state.isFinal { throw Operations.isFinal(id, loaded.status.state) }
            loaded.record.spec.cancelRequested = true
            loaded.record.generation += 1
            var draft = Draft()
            draft.expect(loaded.statusEntry)
            draft.replace(
                loaded.specEntry, try Operation.specFormat.encode(loaded.record, over: loaded.specEntry.value))
            draft.put(KeySpace.operation(loaded.record.spec, id), Array(loaded.record.tenant.utf8))
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? loaded.resource.at(result.revision) : nil
        }
    }

    /// Removes finished operations that are older than ``retention`` or beyond ``bound``, and their request ids.
    package func prune() async throws -> PruneResult {
        let now = core.now()
        let oldest = now.advanced(by: .zero - Operations.retention)
        let finished = try await table.list(nil).items
            .filter { $0.status.state.isFinal }
            .sorted { ($0.status.finishedAt ?? now, $0.metadata.id) > ($1.status.finishedAt ?? now, $1.metadata.id) }
        var gone: [Operation] = []
        var counts: [String: Int] = [:]
        var earliest: Timestamp = now
        for operation in finished {
            let end: Timestamp = operation.status.finishedAt ?? now
            counts[operation.metadata.tenant, default: 0] += 1
            if counts[operation.metadata.tenant, default: 0] > Operations.bound || end < oldest {
                gone.append(operation)
            } else {
                earliest = end
            }
        }
        // Four keys each: one transaction holds so many.
        for start in stride(from: 0, to: gone.count, by: Transaction.operationLimit / 4) {
            var draft = Draft()
            for operation in gone[start...].prefix(Transaction.operationLimit / 4) {
                let (tenant, id) = (operation.metadata.tenant, operation.metadata.id)
                draft.delete(KeySpace.spec(tenant, id))
                draft.delete(KeySpace.status(tenant, id))
                draft.delete(KeySpace.owner(id))
                draft.delete(KeySpace.request(tenant, operation.spec.requestID))
            }
            _ = try await core.settle("pruning operations") { try await core.store.transact(draft.transaction) }
        }
        let request: Timestamp = try await pruneRequests(before: oldest) ?? now
        return PruneResult(
            removed: gone.count, nextExpiry: min(earliest, request, now).advanced(by: Operations.retention))
    }

    package func waitForWrite(until time: Duration, clock: StoreClock) async throws {
        let prefixes: [StoreKey] = [KeySpace.resources(Operation.kind, nil), KeySpace.requests]
        try await core.store.changed(prefixes, after: core.store.currentRevision(), until: time, clock: clock)
    }

    /// All operations, when they are created, moved or cancelled.
    package func watchRequests() -> ChangeStream<Operation> { table.watch(nil, statuses: false) }

    /// One operation and its changes. A listing is empty if it does not exist.
    package func watch(_ operation: Metadata<Operation>) -> ChangeStream<Operation> { table.watch(one: operation) }

    /// The unfinished operations of a node: when they are created or cancelled. A finished one counts as removed.
    package func watch(node: NodeID) -> ChangeStream<Operation> {
        let follower = Follower<Operation>(
            store: core.store, prefix: KeySpace.operations(node),
            list: {
                let (found, revision) = try await indexed(KeySpace.operations(node))
                return Listing(items: found.map(\.resource), setAside: [], revision: revision)
            }, identify: { OperationID(KeySpace.last($0)) },
            read: { id, written in try await table.load(written[0].text, id).loaded.resource })
        return ChangeStream { try await follower.next() }
    }

    /// The operations that the keys below a prefix name, oldest first for each target. Unreadable ones are left out.
    func indexed(_ prefix: StoreKey) async throws -> (operations: [Loaded<Operation>], revision: Revision) {
        let (entries, revision) = try await core.store.list(prefix)
        return (try await table.load(indexed: entries).found, revision)
    }

    /// Adds the handover of an unfinished operation to a node, or to the placement controller (nil).
    func move(_ operation: Loaded<Operation>, to node: NodeID?, _ draft: inout Draft) throws {
        var record = operation.record
        draft.delete(KeySpace.operation(record.spec, record.id))
        record.spec.node = node
        record.node = node
        draft.expect(operation.statusEntry)
        draft.replace(operation.specEntry, try Operation.specFormat.encode(record, over: operation.specEntry.value))
        draft.put(KeySpace.operation(record.spec, record.id), Array(record.tenant.utf8))
    }

    /// Forgets the ids of requests without an operation. Returns the time of the oldest such request that stays.
    private func pruneRequests(before oldest: Timestamp) async throws -> Timestamp? {
        var gone: [StoreEntry] = []
        var kept: [Timestamp] = []
        for entry in try await core.store.list(KeySpace.requests).entries {
            // One that cannot be read stays.
            guard let record = try? RequestRecord.format.decode(entry.value), record.operation == nil else { continue }
            if record.createdAt < oldest { gone.append(entry) } else { kept.append(record.createdAt) }
        }
        for start in stride(from: 0, to: gone.count, by: Transaction.operationLimit) {
            var draft = Draft()
            for entry in gone[start...].prefix(Transaction.operationLimit) { draft.delete(entry.key) }
            _ = try await core.settle("pruning requests") { try await core.store.transact(draft.transaction) }
        }
        return kept.min()
    }

    private static func isFinal(_ id: OperationID, _ state: OperationState) -> CoveyError {
        CoveyError(
            .conflict, "operation \(id) has already finished (\(state.rawValue))",
            resource: ResourceReference("operation", id.description))
    }
}
