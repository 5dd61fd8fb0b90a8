internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Keeps a current replica of each of this node's volumes that was replicated, while no VM writes to it.
final class VolumeReplicator: Sendable {
    private static let interval = Duration.seconds(30)
    /// While a VM is about to take the replication over.
    private static let shortInterval = Duration.seconds(5)

    private let node: NodeContext
    private let repositories: Repositories
    private let peers: any MachinePeers
    private let library: any VolumeLibrary
    private let loop: ControllerLoop<Volume>
    private let followed = Mutex<Set<VolumeID>>([])

    init(_ node: NodeContext, repositories: Repositories, peers: any MachinePeers, library: any VolumeLibrary) {
        self.node = node
        self.repositories = repositories
        self.peers = peers
        self.library = library
        loop = ControllerLoop(node, isConcurrent: true, retryDelay: Self.interval)
    }

    /// Runs until it is cancelled.
    func run() async throws {
        async let reconciling: Void = loop.run { try await self.reconcile($0) }
        try await node.follow(repositories.volumes.watch()) { change in
            switch change {
            case .listed(let listing): listing.items.forEach(observe)
            case .updated(let volume): observe(volume)
            case .removed, .setAside: break
            }
        }
        try await reconciling
    }

    /// Looks at each replica's node again.
    func recheck() { followed.withLock(\.self).forEach(loop.enqueue) }

    private func observe(_ volume: Volume) {
        if volume.status.replication != nil, volume.status.node == node.id { loop.enqueue(volume.metadata.id) }
    }

    private func reconcile(_ id: VolumeID) async throws -> Duration? {
        let volume = try await ifFound { try await repositories.volumes.get(id) }
        guard let volume, volume.status.node == node.id, !volume.spec.deleting,
            try await !repositories.volumes.yieldReplication(of: id)
        else {
            followed.withLock { _ = $0.remove(id) }
            return nil
        }
        followed.withLock { _ = $0.insert(id) }
        guard volume.writer == nil, volume.status.state == .ready else { return Self.shortInterval }
        guard let target = try await target(for: volume) else { return Self.interval }
        do {
            if let replica = volume.replica, replica.node == target, !replica.outdated,
                try await isThere(replica, of: id)
            {
                return Self.interval
            }
            try await send(volume, to: target)
        } catch let error as CoveyError {
            // Not an outage of the store, which would be retried at once.
            node.logger.warning("cannot replicate a volume", metadata: ["volume": "\(id)", "error": "\(error)"])
        }
        return Self.interval
    }

    /// The node of its replica if that is usable, or else the one with the most unreserved space.
    private func target(for volume: Volume) async throws -> NodeID? {
        func rank(_ other: Node) -> (Int, Int, Int64) {
            let room = (other.status.disk?.bytes ?? 0) - (other.status.reserved?.disk.bytes ?? 0)
            return (other.metadata.id == volume.replica?.node ? 1 : 0, other.spec.taints.isEmpty ? 1 : 0, room)
        }
        let present = try await repositories.nodes.present()
        return try await repositories.nodes.list().items.filter { other in
            other.metadata.id != node.id && present.contains(other.metadata.id) && other.takesVolumeReplicas
        }.max { rank($0) < rank($1) }?.metadata.id
    }

    /// Forgets a replica that its node has lost.
    private func isThere(_ replica: VolumeReplica, of id: VolumeID) async throws -> Bool {
        guard var header = VolumeCopies.Key(id, source: replica.source)?.header else { return false }
        header.base = header.id
        do { try await peers.send(header, to: replica.node) { _ in } } catch let error as CoveyError
            where error.code == .notFound
        {
            try await repositories.volumes.updateStatus(id) { status in
                if status.replication?.replica == replica { status.replication?.replica = nil }
            }
            return false
        }
        return true
    }

    /// A VM can write to it only after it was attached, and then the copy is not recorded.
    private func send(_ volume: Volume, to target: NodeID) async throws {
        let id = volume.metadata.id
        let stored = try await library.volume(id)
        guard stored.size >= volume.status.size ?? stored.size else {
            throw CoveyError(
                .corrupt, "the file of volume \(volume.metadata.name) is truncated, so its replica is kept")
        }
        let source = String(UInt64.random(in: .min ... .max), radix: 16)
        guard let header = VolumeCopies.Key(id, source: source)?.header else { return }
        let replica = VolumeReplica(node: target, takenAt: node.clock.now(), source: source)
        try await peers.send(header, to: target) { [pool = node.pool] sink in
            try await sink(.file(name: CopyName.volume(id), size: stored.size.bytes))
            try await SparseFile.read(stored.path, on: pool) { try await sink(.data(offset: $0, $1)) }
        }
        _ = try await repositories.volumes.record(replica, of: volume)
    }
}
