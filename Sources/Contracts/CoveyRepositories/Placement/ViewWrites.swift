internal import Synchronization

/// When this process has last written what the scheduler reads. A copy of the view must be at least that new.
final class ViewWrites: Sendable {
    private let revisions = Mutex((reservations: Revision.zero, nodes: Revision.zero))

    var newest: (reservations: Revision, nodes: Revision) { revisions.withLock { $0 } }

    func note(_ key: StoreKey, at revision: Revision) {
        if key.hasPrefix(KeySpace.reservations) {
            revisions.withLock { $0.reservations = max($0.reservations, revision) }
        } else if Placements.nodePrefixes.contains(where: key.hasPrefix) {
            revisions.withLock { $0.nodes = max($0.nodes, revision) }
        }
    }
}
