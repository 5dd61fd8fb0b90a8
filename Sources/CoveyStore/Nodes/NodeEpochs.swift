package import CoveyModel
internal import Synchronization

/// The epochs at which this process registered its nodes.
final class NodeEpochs: Sendable {
    private let known = Mutex<[NodeID: [UInt8]]>([:])

    func set(_ epoch: [UInt8], for node: NodeID) { known.withLock { $0[node] = epoch } }

    /// Holds until the node's epoch changes or the node is removed; nil if it was not registered here.
    func compare(_ node: NodeID) -> Compare? { known.withLock { $0[node] }.map { .value(KeySpace.epoch(node), $0) } }
}

extension Nodes {
    /// Raises a node's epoch. A daemon that registered before can no longer write for its VMs.
    package func raiseEpoch(of node: NodeID) async throws {
        try await core.settle("raising the epoch of node \(node)") { () async throws -> Void? in
            guard let entry = try await core.store.get(KeySpace.epoch(node)) else { return () }
            var draft = Draft()
            draft.replace(entry, Array("\((Int64(entry.text) ?? 0) + 1)".utf8))
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Whether the epoch at which this process registered a node is still the node's.
    package func holdsEpoch(of node: NodeID) async throws -> Bool {
        guard let compare = core.epochs.compare(node) else { return false }
        return compare.holds(for: try await core.store.get(compare.key))
    }

    /// Raises the epoch of every node of a cluster, so that none acts on what it knew before a restore.
    package func raiseEpochs() async throws {
        guard try await isCluster() else { return }
        for node in try await list().items { try await raiseEpoch(of: node.metadata.id) }
    }

    /// Reads a node's epoch, which starts at 1, for this process's writes to compare.
    func adoptEpoch(of node: NodeID) async throws {
        let (key, first) = (KeySpace.epoch(node), Array("1".utf8))
        let epoch = try await core.settle("reading the epoch of node \(node)") { () async throws -> [UInt8]? in
            if let entry = try await core.store.get(key) { return entry.value }
            var draft = Draft()
            draft.create(key, first)
            return try await core.store.transact(draft.transaction).succeeded ? first : nil
        }
        core.epochs.set(epoch, for: node)
    }
}
