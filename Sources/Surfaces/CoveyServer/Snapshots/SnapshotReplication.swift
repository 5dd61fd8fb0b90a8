internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

/// Copies a snapshot from its node to this one, as an export that is imported under another name.
struct SnapshotReplication: Sendable {
    let context: ServiceContext
    let original: Snapshot

    private var tenant: Tenant { get throws { try Tenant(original.metadata.tenant) } }

    /// The original's replicas on all nodes.
    func replicas() async throws -> [Snapshot] {
        let label = [Snapshot.replicaLabel: "\(original.metadata.id)"]
        return try await context.repositories.snapshots.list(try tenant, labels: label).items
    }

    /// The original or its replica on a node. Errors: ``OnOtherNode`` if that node has to fetch it first.
    ///
    /// - Parameter progress: Gets the number of bytes that have arrived.
    func ensure(on node: Node, progress: @escaping @Sendable (Int64) async throws -> Void) async throws -> Snapshot {
        try original.checkUsable()
        let (id, name) = (node.metadata.id, original.metadata.name)
        guard let owner = original.status.node, owner != id else { return original }
        if let volume = original.spec.content.volumes.first?.volume {
            throw CoveyError(
                .conflict, "snapshot \(name) needs volume \(volume), which is not on node \(node.metadata.name)",
                remedy: "omit --node, or take the snapshot without the volume")
        }
        let refusal = CoveyError(
            .unsupported, "snapshot \(name) is on another node, and the nodes are not a cluster",
            remedy: "use covey snapshot export and import, or covey cluster init")
        guard id == context.settings.node else { throw OnOtherNode(id, refusal: refusal) }
        guard let peers = context.peers else { throw refusal }
        return try await context.replications.run(original.metadata.id) {
            if let there = try await replicas().first(where: { $0.status.node == id }) {
                try there.checkUsable()
                return there
            }
            let replica = "\(name.prefix(31))-\(node.metadata.name.prefix(31))"
            try await context.repositories.snapshots.checkFree(try tenant, replica)
            // What an earlier attempt left may be torn, so a digest that does not match gets one fresh attempt.
            do { return try await fetch(from: owner, through: peers, as: replica, progress) } catch let error
                as CoveyError where error.code == .corrupt || error.code == .invalid
            { return try await fetch(from: owner, through: peers, as: replica, progress) }
        }
    }

    /// An interrupted download is kept for the next attempt.
    private func fetch(
        from owner: NodeID, through peers: PeerPool, as name: String,
        _ progress: @escaping @Sendable (Int64) async throws -> Void
    ) async throws -> Snapshot {
        let (node, gateway) = (context.settings.node, context.gateway)
        let (spool, length) = try await gateway.resumeSpool(on: node, for: original.metadata.id)
        let request = Covey_V1_ExportSnapshotRequest.with {
            ($0.tenant, $0.name, $0.offset) = (original.metadata.tenant, "\(original.metadata.id)", UInt64(length))
        }
        do {
            try await withStallLimit(PeerPool.stallLimit, "the copy of the snapshot") { progressed in
                try await peers.call(owner) { client in
                    let snapshots = Covey_V1_Snapshots.Client(wrapping: client)
                    try await snapshots.export(request, options: PeerPool.streamOptions) { response in
                        var received = length
                        for try await part in response.messages {
                            try await gateway.append(on: node, to: spool, .snapshot, [UInt8](part.data))
                            received += Int64(part.data.count)
                            try await progress(received)
                            progressed()
                        }
                    }
                }
            }
            let replica = try await adopt(spool, as: name)
            try await gateway.discardSpool(on: node, spool)
            return replica
        } catch let error as CoveyError where ![.unavailable, .deadline, .cancelled].contains(error.code) {
            try await gateway.discardSpool(on: node, spool)
            throw error
        }
    }

    private func adopt(_ spool: SpoolToken, as name: String) async throws -> Snapshot {
        let (node, gateway) = (context.settings.node, context.gateway)
        var replica = try await gateway.snapshotManifest(on: node, in: spool).arrival(
            context.ids.next(Snapshot.self), name: name, tenant: try tenant, of: original.spec.machine, on: node)
        replica.metadata.labels[Snapshot.replicaLabel] = "\(original.metadata.id)"
        return try await gateway.importSnapshot(on: node, replica, from: spool).snapshot
    }
}

extension ServiceContext {
    /// Gives `body` a file on this node to receive an upload in, and removes it, also for a caller who has left.
    ///
    /// - Parameter isKept: Whether it stays if `body` succeeds.
    func withSpool<T>(_ name: String, isKept: Bool = false, _ body: (SpoolToken) async throws -> T) async throws -> T {
        let node = settings.node
        let spool = try await bounded("opening a file on the node") { try await $0.openSpool(on: node, name: name) }
        func discard() async throws {
            try await Task {
                try await bounded("removing a file on the node") { try await $0.discardSpool(on: node, spool) }
            }.value
        }
        let result: T
        do { result = try await body(spool) } catch {
            do { try await discard() } catch let second {
                throw CoveyError.wrapping(error).with(context: CoveyError.wrapping(second).message)
            }
            throw error
        }
        if !isKept { try await discard() }
        return result
    }
}
