package import CoveyModel

/// Brings restored records in line with the data on the nodes.
///
/// The restore of a cluster leaves a mark. Each node then reports its inventory and waits, and whoever sees the last
/// report corrects the records and removes the mark.
package struct Restores: Sendable {
    private static let format = RecordFormat<[DataItem]>("inventory")
    private static let itemsPerKey = 200
    private static let (complete, excused) = (Array("complete".utf8), Array("excused".utf8))

    let core: RepositoryCore

    /// Whether the records of a restored cluster are still to be corrected. Until then no VM may start or move.
    package func isPending() async throws -> Bool { try await core.store.get(KeySpace.restored) != nil }

    /// The nodes whose reports are missing; nil if no restore is pending.
    package func awaited() async throws -> [Node]? {
        guard let mark = try await core.store.get(KeySpace.restored) else { return nil }
        return try await reports(mark).missing
    }

    /// Stores a node's inventory, if a restore is pending; idempotent.
    package func report(_ items: [DataItem], of node: NodeID) async throws {
        guard let mark = try await core.store.get(KeySpace.restored),
            try await core.store.get(KeySpace.reported(mark.text, node))?.value != Self.complete
        else { return }
        for start in stride(from: 0, to: items.count, by: Self.itemsPerKey) {
            let part = try Self.format.encode(Array(items[start...].prefix(Self.itemsPerKey)))
            try await write(.put(KeySpace.report(mark.text, node, from: start), part), during: mark)
        }
        try await write(.put(KeySpace.reported(mark.text, node), Self.complete), during: mark)
    }

    /// Stops waiting for a node that is lost.
    package func excuse(_ node: NodeID) async throws {
        guard let mark = try await core.store.get(KeySpace.restored) else { return }
        let key = KeySpace.reported(mark.text, node)
        try await write(.put(key, Self.excused), during: mark, if: [.absent(key)])
    }

    /// Corrects the records if all nodes have reported. Returns the nodes that have not.
    package func finish() async throws -> [Node] {
        guard let mark = try await core.store.get(KeySpace.restored) else { return [] }
        let (found, missing) = try await reports(mark)
        guard missing.isEmpty else { return try await isPending() ? missing : [] }
        let former = try await FormerNodes(core, during: mark)
        let correction = RestoreCorrection(
            core, inventories: found.merging(former.ids.map { ($0, []) }) { first, _ in first }, during: mark)
        try await correction.apply()
        try await former.handOver(with: correction, to: found.keys.min())
        for entry in try await core.store.list(KeySpace.transfers).entries {
            try await write(.delete(entry.key), during: mark)
        }
        try await write(.delete(mark.key), during: mark)
        for entry in try await core.store.list(KeySpace.reports).entries {
            let removal = Transaction(compares: [.absent(mark.key)], success: [.delete(entry.key)])
            _ = try await core.settle("removing an inventory") { try await core.store.transact(removal) }
        }
        return []
    }

    /// The same, for a command that relies on the records. Errors: ``ErrorCode/conflict`` if a report is missing.
    package func requireFinished() async throws {
        let missing = try await finish()
        if !missing.isEmpty { throw Self.waiting(for: missing) }
    }

    /// Says what a restored cluster waits for.
    package static func waiting(for nodes: [Node]) -> CoveyError {
        let names = nodes.map(\.metadata.name).sorted().joined(separator: ", ")
        return CoveyError(
            .conflict, "the store was restored, and no VM starts until these nodes have reported their data: \(names)",
            remedy: "start their daemons, or run covey node rm --force for each one that is gone")
    }

    /// Corrects the records of a node that is not in a cluster, so that its data cannot be anywhere else.
    package func correct(_ items: [DataItem], of node: NodeID) async throws {
        try await RestoreCorrection(core, inventories: [node: items], during: nil).apply()
    }

    /// A node that is excused, or runs a version without inventories, is in neither result.
    private func reports(_ mark: StoreEntry) async throws -> (found: [NodeID: [DataItem]], missing: [Node]) {
        let nodes = Nodes(core: core)
        // A node registers its features before it is present, so this order never sees those of the backup.
        let present = try await nodes.present()
        var (found, missing) = ([NodeID: [DataItem]](), [Node]())
        for node in try await nodes.list().items {
            let id = node.metadata.id
            let state = try await core.store.get(KeySpace.reported(mark.text, id))?.value
            if state == Self.complete {
                found[id] = try await core.store.list(KeySpace.report(mark.text, id)).entries
                    .flatMap { try Self.format.decode($0.value) }
            } else if state == nil,
                !present.contains(id) || node.status.features.contains(ClusterFeature.inventory.rawValue)
            {
                missing.append(node)
            }
        }
        return (found, missing)
    }

    func write(_ operation: StoreOperation, during mark: StoreEntry, if compares: [Compare] = []) async throws {
        let write = Transaction(compares: compares + [.modRevision(mark.key, mark.modRevision)], success: [operation])
        _ = try await core.settle("storing the progress of a restore") { try await core.store.transact(write) }
    }
}
