package import CoveyModel
internal import Synchronization

/// The epochs at which this process registered its nodes.
final class NodeEpochs: Sendable {
    struct Adopted {
        let epoch: [UInt8]
        let incarnation: String
    }

    private let known = Mutex<[NodeID: Adopted]>([:])

    func set(_ adopted: Adopted, for node: NodeID) { known.withLock { $0[node] = adopted } }

    func adopted(_ node: NodeID) -> Adopted? { known.withLock { $0[node] } }

    /// Holds until the node's epoch changes or the node is removed; nil if it was not registered here.
    func compare(_ node: NodeID) -> Compare? { adopted(node).map { .value(KeySpace.epoch(node), $0.epoch) } }
}

extension Nodes {
    /// Raises a node's epoch. A daemon that registered before can no longer write for its VMs.
    package func raiseEpoch(of node: NodeID) async throws {
        try await core.settle("raising the epoch of node \(node)") { () async throws -> Void? in
            guard let entry = try await core.store.get(KeySpace.epoch(node)) else { return () }
            var draft = Draft()
            draft.raise(epoch: entry)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Raises the epoch of every node of a cluster, so that none acts on what it knew before a restore.
    package func raiseEpochs() async throws {
        guard try await isCluster() else { return }
        for node in try await list().items { try await raiseEpoch(of: node.metadata.id) }
    }

    /// Reads a node's epoch, which starts at 1, for this process's writes to compare. That ends a failover of its VMs.
    func adoptEpoch(of node: NodeID) async throws {
        let (key, first) = (KeySpace.epoch(node), Array("1".utf8))
        let epoch = try await core.settle("reading the epoch of node \(node)") { () async throws -> [UInt8]? in
            let entries = try await core.store.get(all: [key, KeySpace.fenced(node)]).entries
            if let entry = entries[0], entries[1] == nil { return entry.value }
            var draft = Draft()
            if let entry = entries[0] { draft.expect(entry) } else { draft.create(key, first) }
            draft.delete(KeySpace.fenced(node))
            return try await core.store.transact(draft.transaction).succeeded ? entries[0]?.value ?? first : nil
        }
        core.epochs.set(.init(epoch: epoch, incarnation: try await core.store.incarnation()), for: node)
    }
}

extension Draft {
    mutating func raise(epoch entry: StoreEntry) { replace(entry, Array("\((Int64(entry.text) ?? 0) + 1)".utf8)) }
}
