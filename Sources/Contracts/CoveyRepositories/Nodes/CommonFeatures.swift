internal import CoveyModel
internal import Synchronization

/// The features that all nodes had a moment ago. A burst of creates then lists the nodes once.
final class CommonFeatures: Sendable {
    private struct Sighting {
        let time: Timestamp
        /// This process's last write of a node.
        let ownWrite: Revision
    }

    private static let lifetime = Duration.seconds(5)
    private let seen = Mutex<[ClusterFeature: Sighting]>([:])

    /// As ``Nodes/allHave(_:)``. A node that another process has just added may be missed, as if it had joined later.
    func contains(_ feature: ClusterFeature, _ core: RepositoryCore) async throws -> Bool {
        let current = Sighting(time: core.now(), ownWrite: core.viewWrites.newest.nodes)
        if let last = seen.withLock({ $0[feature] }), last.ownWrite == current.ownWrite,
            (.zero..<Self.lifetime).contains(current.time.since(last.time))
        {
            return true
        }
        let isCommon = try await Nodes(core: core).allHave(feature)
        seen.withLock { $0[feature] = isCommon ? current : nil }
        return isCommon
    }
}
