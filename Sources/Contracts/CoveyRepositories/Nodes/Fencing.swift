package import CoveyModel

/// Heartbeats, and the fencing of nodes that have stopped sending them: `docs/adr/0057-fencing.md`.
package struct Fencing: Sendable {
    /// A committed heartbeat.
    package struct Beat: Sendable {
        /// Names the node's epoch and the store's incarnation.
        package let epoch: String
        /// The end of a cluster-wide hold.
        package let hold: Timestamp?
    }

    /// A node whose epoch has been raised, and whose daemon has not returned since.
    package struct Mark: Hashable, Sendable {
        /// When that happened.
        package let revision: Revision
        /// Whether an operator has confirmed that the host is off.
        package let isConfirmed: Bool
    }

    private static let termsFormat = RecordFormat<FenceTerms>("fence-terms")
    private static let confirmed = Array("confirmed".utf8)

    let core: RepositoryCore

    /// Commits a heartbeat, and with it new terms. Nil if this process no longer has the node's epoch.
    package func beat(_ node: NodeID, declaring terms: FenceTerms? = nil) async throws -> Beat? {
        guard let adopted = core.epochs.adopted(node) else { return nil }
        let fences = [
            Compare.value(KeySpace.epoch(node), adopted.epoch), .value(.incarnation, Array(adopted.incarnation.utf8)),
        ]
        var draft = Draft()
        draft.compares = fences
        draft.probes = fences.map { .get($0.key) }
        if let terms {
            // The compare keeps an abandoned earlier attempt from overwriting these terms.
            let key = KeySpace.fenceTerms(node)
            draft.compares.append(.modRevision(key, try await core.store.get(key)?.modRevision ?? .zero))
            draft.put(key, try Self.termsFormat.encode(terms))
        }
        draft.operations += [.delete(KeySpace.heartbeat(node)), .get(KeySpace.hold)]
        let result = try await core.store.transact(draft.transaction)
        let read = result.results.map { answer -> StoreEntry? in if case .got(let entry) = answer { entry } else { nil }
        }
        guard result.succeeded else {
            guard zip(fences, read).allSatisfy({ $0.holds(for: $1) }) else { return nil }
            throw CoveyError(.conflict, "the fence terms of node \(node) were changed concurrently", retryable: true)
        }
        return Beat(
            epoch: "\(adopted.incarnation)/\(String(decoding: adopted.epoch, as: UTF8.self))",
            hold: Self.holdEnd(read.last ?? nil))
    }

    /// A node's terms; nil if it has never sent a heartbeat.
    package func terms(of node: NodeID) async throws -> (terms: FenceTerms, revision: Revision)? {
        try await core.store.get(KeySpace.fenceTerms(node)).map {
            (try Self.termsFormat.decode($0.value), $0.modRevision)
        }
    }

    /// The fenced nodes.
    package func marks() async throws -> [NodeID: Mark] {
        try await core.store.list(KeySpace.fencedNodes).entries.reduce(into: [:]) { marks, entry in
            guard let node = NodeID(KeySpace.last(entry.key)) else { return }
            marks[node] = Mark(revision: entry.modRevision, isConfirmed: entry.value == Self.confirmed)
        }
    }

    /// Raises a silent node's epoch, and marks it. Returns false, and writes nothing, if it is present.
    ///
    /// - Parameter terms: The revision of the terms that the decision rests on; nil if an operator says the host is off.
    package func fence(_ node: Node, terms: Revision?) async throws -> Bool {
        let id = node.metadata.id
        guard let epoch = try await core.store.get(KeySpace.epoch(id)) else { return false }
        var draft = Draft()
        draft.compares = [.absent(KeySpace.presence(id))]
        if let terms { draft.compares += [.modRevision(KeySpace.fenceTerms(id), terms), .absent(KeySpace.fenced(id))] }
        draft.raise(epoch: epoch)
        draft.put(KeySpace.fenced(id), terms == nil ? Self.confirmed : [])
        let message = terms == nil ? "an operator confirmed that it is off" : "it sends no heartbeats, and was fenced"
        try await Events(core: core).add(
            [Happening(.failover, message)], about: ResourceReference("node", node.metadata.name), "\(id)",
            tenant: node.metadata.tenant, &draft)
        return try await core.store.transact(draft.transaction).succeeded
    }

    /// Asks every node to keep its HA VMs through an outage of up to `duration` from now. Zero ends a hold.
    package func hold(for duration: Duration) async throws {
        let end = Array("\(core.now().advanced(by: duration).milliseconds)".utf8)
        let write = Transaction(success: [duration > .zero ? .put(KeySpace.hold, end) : .delete(KeySpace.hold)])
        _ = try await core.settle("storing a hold") { try await core.store.transact(write) }
    }

    /// The end of the current hold.
    package func holdEnd() async throws -> Timestamp? {
        Self.holdEnd(try await core.store.get(KeySpace.hold)).flatMap { $0 > core.now() ? $0 : nil }
    }

    /// Whether a node has stored terms since the hold was last set.
    package func hasSeenHold(_ node: NodeID) async throws -> Bool {
        let entries = try await core.store.get(all: [KeySpace.hold, KeySpace.fenceTerms(node)]).entries
        return entries[1]?.modRevision ?? .zero > entries[0]?.modRevision ?? .zero
    }

    private static func holdEnd(_ entry: StoreEntry?) -> Timestamp? {
        entry.flatMap { Int64($0.text) }.map { Timestamp(milliseconds: $0) }
    }
}
