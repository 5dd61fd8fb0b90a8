package import CoveyModel
internal import CoveyNode
package import CoveyServer

/// Snapshots as single files.
extension LocalGateway {
    package func exportSnapshot(
        on node: NodeID, _ snapshot: Snapshot, output: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        try await check(node)
        try await agent.snapshotTransfer.exportSnapshot(snapshot, output: output)
    }

    package func snapshotManifest(on node: NodeID, in spool: SpoolToken) async throws -> SnapshotManifest {
        try await check(node)
        return try await agent.snapshotTransfer.snapshotManifest(of: agent.spool.path("\(spool)"))
    }

    package func importSnapshot(
        on node: NodeID, _ snapshot: Snapshot, from spool: SpoolToken
    ) async throws -> (snapshot: Snapshot, obstacle: CoveyError?) {
        try await check(node)
        return try await agent.snapshotTransfer.importSnapshot(snapshot, from: agent.spool.path("\(spool)"))
    }
}
