internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// The node on which a snapshot is used.
struct SnapshotNodeOption: ParsableArguments {
    @Option(help: "Use this node instead of the snapshot's. The snapshot is copied there once.")
    var node: String?

    /// The reference to use for a snapshot, after it has been copied to the node.
    func resolve(_ snapshot: String, _ client: CoveyClient, quiet: Bool) async throws -> String {
        guard let node else { return snapshot }
        return try await client.snapshot(snapshot, on: node, quiet: quiet)
    }
}

extension CoveyClient {
    /// Copies a snapshot to a node unless it is there. Returns the id of the copy.
    func snapshot(_ snapshot: String, on node: String, quiet: Bool) async throws -> String {
        let progress = Progress(quiet: quiet)
        defer { progress.clear() }
        let there = try await snapshots.replicate(snapshot, to: node) {
            progress.show(activity: "\(snapshot): copying to node \(node)", bytes: $0)
        }
        return "\(there.metadata.id)"
    }
}
