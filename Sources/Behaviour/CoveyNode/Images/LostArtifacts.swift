internal import CoveyModel
internal import CoveyRepositories

/// Fetches an image or kernel from its source again when the cluster has lost its last copy.
///
/// One node tries first, while VMs wait for it. If that fails, the record is marked as failed, and every node keeps trying.
struct LostArtifacts: Sendable {
    private static let retry = Duration.seconds(600)

    let node: NodeContext
    let repositories: Repositories
    let local: LocalArtifacts

    /// Returns when to look again.
    func replace(_ image: Image) async throws -> Duration? {
        let status = image.status
        guard image.spec.isRepeatable, isLost(status.state, owner: status.node, digest: status.digest) else {
            return nil
        }
        var unowned = image
        unowned.status.node = nil
        return try await replace(.image, image.metadata, status.state) { try await local.local(unowned) != nil }
    }

    /// Returns when to look again.
    func replace(_ kernel: Kernel) async throws -> Duration? {
        let status = kernel.status
        guard kernel.spec.isRepeatable, isLost(status.state, owner: status.node, digest: status.digest) else {
            return nil
        }
        var unowned = kernel
        unowned.status.node = nil
        return try await replace(.kernel, kernel.metadata, status.state) { try await local.local(unowned) != nil }
    }

    /// A failed build has no digest.
    private func isLost(_ state: ArtifactState, owner: NodeID?, digest: String?) -> Bool {
        local.isInCluster && (state == .ready && owner == nil || state == .failed && digest != nil)
    }

    private func replace<Subject>(
        _ kind: DataKind, _ metadata: Metadata<Subject>, _ state: ArtifactState, fetch: () async throws -> Bool
    ) async throws -> Duration? {
        if state == .ready, try await repositories.nodes.present().min() != node.id { return .seconds(60) }
        do { guard try await fetch() else { return .seconds(2) } } catch let error as CoveyError {
            guard state == .ready else { return Self.retry }
            let loss = CoveyError(
                .notFound, "no node has \(kind.rawValue) \(metadata.name), and it cannot be fetched again",
                remedy: "check its source, which is tried every \(Self.retry.text), or remove it: "
                    + "covey \(kind.rawValue) rm \(metadata.name)",
                resource: ResourceReference(kind.rawValue, metadata.name), cause: error)
            try await repositories.inventories.assign(kind, "\(metadata.id)", to: nil, loss: loss)
            return Self.retry
        }
        try await repositories.inventories.noteReplacement(of: kind, "\(metadata.id)", on: node.id)
        return nil
    }
}
