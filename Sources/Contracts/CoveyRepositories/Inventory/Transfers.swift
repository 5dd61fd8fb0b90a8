package import CoveyModel

/// A request to move a volume, snapshot, image, kernel or replica to another node.
package struct Transfer: Hashable, Codable, Sendable {
    /// Who acts next.
    package enum State: String, Codable, Sendable {
        /// The source sends a volume, snapshot or replica; the target fetches an image or kernel.
        case requested
        /// The target installs the copy.
        case sent
        /// The target owns it, and the source removes its files.
        case arrived
        /// The source still owns it.
        case failed
    }

    package let kind: DataKind
    /// The id of what is moved.
    package let id: String
    package let source: NodeID
    package let target: NodeID
    /// Tells this request from others for the same data.
    package let token: String
    package var state = State.requested
    /// The generation of the spec that was copied.
    package var generation: Int64?
    /// Why it failed.
    package var error: CoveyError?
}

/// The transfers that a drain asks for. One transaction changes the owner, and only while the request stands.
package struct Transfers: Sendable {
    private static let format = RecordFormat<Transfer>("transfer")

    let core: RepositoryCore

    /// Stores a request, or returns the one that is under way.
    package func request(_ kind: DataKind, _ id: String, from source: NodeID, to target: NodeID) async throws
        -> Transfer
    {
        let new = Transfer(
            kind: kind, id: id, source: source, target: target, token: "\(core.ids.next(Operation.self))")
        return try await core.settle("requesting the move of \(kind.rawValue) \(id)") {
            var draft = Draft()
            let entry = try await core.store.get(KeySpace.transfer(id))
            if let old = try entry.map({ try Self.format.decode($0.value) }), old.state != .failed { return old }
            draft.compares.append(.modRevision(KeySpace.transfer(id), entry?.modRevision ?? .zero))
            draft.put(KeySpace.transfer(id), try Self.format.encode(new))
            return try await core.store.transact(draft.transaction).succeeded ? new : nil
        }
    }

    /// The transfer of some data, if there is one.
    package func get(_ id: String) async throws -> Transfer? { try await load(id)?.transfer }

    func load(_ id: String) async throws -> (entry: StoreEntry, transfer: Transfer)? {
        try await core.store.get(KeySpace.transfer(id)).map { ($0, try Self.format.decode($0.value)) }
    }

    /// All transfers that can be read.
    package func list() async throws -> (items: [Transfer], revision: Revision) {
        let (entries, revision) = try await core.store.list(KeySpace.transfers)
        return (entries.compactMap { try? Self.format.decode($0.value) }, revision)
    }

    /// Returns when a transfer has changed, or at a time of the clock.
    package func waitForChange(after revision: Revision, until time: Duration, clock: StoreClock) async throws {
        try await core.store.changed(KeySpace.transfers, after: revision, until: time, clock: clock)
    }

    /// Stores that the target has a copy of this generation of the spec.
    package func markSent(_ transfer: Transfer, generation: Int64) async throws {
        var next = transfer
        (next.state, next.generation) = (.sent, generation)
        try await replace(transfer, by: next)
    }

    /// Ends a transfer that has not changed since it was read, and so has not arrived.
    package func fail(_ transfer: Transfer, _ error: CoveyError) async throws {
        guard transfer.state != .arrived else { return }
        var next = transfer
        (next.state, next.error) = (.failed, error)
        try await replace(transfer, by: next)
    }

    /// Removes a transfer that has not changed since it was read.
    package func remove(_ transfer: Transfer) async throws { try await replace(transfer, by: nil) }

    /// Makes the target the owner. Errors: ``ErrorCode/conflict`` if the spec has changed, or the target is closed.
    package func complete(_ transfer: Transfer) async throws {
        var next = transfer
        next.state = .arrived
        let (target, now) = (transfer.target, core.now())
        try await replace(transfer, by: next) { draft in
            try await Nodes(core: core).requireOpen(target, &draft)
            switch transfer.kind {
            case .volume: try await update(Volume.self, transfer, &draft) { $0.move(to: target, at: now) }
            case .snapshot: try await update(Snapshot.self, transfer, &draft) { $0.node = target }
            case .image: try await update(Image.self, transfer, &draft) { try take(&$0.node, $0.state, transfer) }
            case .kernel: try await update(Kernel.self, transfer, &draft) { try take(&$0.node, $0.state, transfer) }
            case .vm, .replica: throw CoveyError(.invalid, "a \(transfer.kind.rawValue) cannot be transferred")
            }
        }
    }

    /// The operation that deletes it is the old owner's.
    private func take(_ owner: inout NodeID?, _ state: ArtifactState, _ transfer: Transfer) throws {
        guard state == .ready else { throw CoveyError(.conflict, "the \(transfer.kind.rawValue) is \(state.rawValue)") }
        owner = transfer.target
    }

    @_semantics("optimize.sil.specialize.generic.never")
    private func update<Resource: StoredResource>(
        _: Resource.Type, _ transfer: Transfer, _ draft: inout Draft, _ change: (inout Resource.Status) throws -> Void
    ) async throws {
        let table = ResourceTable<Resource>(core: core)
        guard let id = Identifier<Resource>(transfer.id) else { throw CoveyError.notFound(table.noun, transfer.id) }
        let loaded = try await table.load(id)
        guard transfer.generation ?? loaded.record.generation == loaded.record.generation else {
            throw CoveyError(
                .conflict, "\(table.noun) \(loaded.record.name) changed while it was copied", remedy: "try again")
        }
        var status = loaded.status
        try change(&status)
        draft.expect(loaded.specEntry)
        try await table.replace(loaded, status: status, &draft)
    }

    func replace(
        _ old: Transfer, by new: Transfer?, also: (inout Draft) async throws -> Void = { _ in }
    ) async throws {
        let key = KeySpace.transfer(old.id)
        try await core.settle("storing the move of \(old.kind.rawValue) \(old.id)") { () async throws -> Void? in
            guard let entry = try await core.store.get(key), try Self.format.decode(entry.value) == old else {
                return ()
            }
            var draft = Draft()
            draft.expect(entry)
            if let new { draft.put(key, try Self.format.encode(new)) } else { draft.delete(key) }
            try await also(&draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }
}
