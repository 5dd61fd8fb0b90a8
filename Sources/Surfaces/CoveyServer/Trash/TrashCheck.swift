internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import GRPCCore
internal import SwiftProtobuf

/// Makes sure that the trash can keep what a command removes or overwrites, before that changes anything.
struct TrashCheck: Sendable {
    private enum Answer {
        case keeps
        case refuses(String)
    }

    private let context: ServiceContext
    private var demands: [NodeID: (demand: TrashDemand, names: [String])] = [:]

    init(_ context: ServiceContext) { self.context = context }

    mutating func add(rootDiskOf machine: VirtualMachine) {
        add(machine.metadata, "the root disk of vm", on: machine.status.node) {
            $0.machines.append(machine.metadata.id)
        }
    }

    /// - Parameter written: The space that its replacement will take.
    mutating func add(_ volume: Volume, written: ByteCount = ByteCount(0)) {
        add(volume.metadata, "volume", on: volume.status.node) { demand in
            demand.volumes.append(volume.metadata.id)
            demand.written = ByteCount(demand.written.bytes + written.bytes)
        }
    }

    mutating func add(_ snapshot: Snapshot) {
        add(snapshot.metadata, "snapshot", on: snapshot.status.node) { $0.snapshots.append(snapshot.metadata.id) }
    }

    /// A node that cannot be asked may still refuse a volume or a snapshot later, but not a root disk.
    ///
    /// - Parameter alternative: What deletes the data all the same, such as `add --purge`.
    /// - Throws: ``ErrorCode/exhausted``, ``ErrorCode/unavailable``.
    func require(or alternative: String) async throws {
        let silent = try await context.silent(among: Array(demands.keys))
        for (node, (demand, names)) in demands.sorted(by: { $0.key < $1.key }) {
            switch silent.contains(node) ? nil : try await answer(to: demand, on: node) {
            case .refuses(let obstacle):
                throw CoveyError.trashCannotKeep(names.abridged, because: obstacle, or: alternative)
            case nil where !demand.machines.isEmpty:
                let name = try await context.repositories.nodes.name(of: node)
                throw CoveyError(
                    .unavailable, "node \(name) does not say whether its trash can keep \(names.abridged)",
                    remedy: "bring that node back, or to risk the data, \(alternative)", retryable: false)
            case .keeps, nil: continue
            }
        }
    }

    private mutating func add<Subject>(
        _ metadata: CoveyModel.Metadata<Subject>, _ kind: String, on node: NodeID?,
        _ change: (inout TrashDemand) -> Void
    ) {
        guard let node else { return }
        var entry = demands[node] ?? (TrashDemand(tenant: metadata.tenant), [])
        change(&entry.demand)
        entry.names.append("\(kind) \(metadata.name)")
        demands[node] = entry
    }

    private func answer(to demand: TrashDemand, on node: NodeID) async throws -> Answer? {
        do {
            let obstacle = try await context.bounded("examining the trash") {
                try await $0.trashObstacle(on: node, to: demand)
            }
            return obstacle.map(Answer.refuses) ?? .keeps
        } catch is OnOtherNode {
            // Daemons that only share a store cannot call each other.
            guard let peers = context.peers else { return .keeps }
            do {
                let response = try await peers.call(node) {
                    try await Covey_Peer_Peers.Client(wrapping: $0).checkTrash(.init(demand), options: PeerPool.options)
                }
                return response.hasObstacle ? .refuses(response.obstacle) : .keeps
            } catch let error as CoveyError where error.code == .unsupported {
                return .refuses("node \(try await context.repositories.nodes.name(of: node)) is not upgraded")
            } catch let error as CoveyError where error.code == .unavailable {
                return nil
            }
        }
    }
}

extension [String] {
    /// A list for a message, of at most 20 items.
    var abridged: String { prefix(20).joined(separator: ", ") + (count > 20 ? " and \(count - 20) more" : "") }
}

extension Covey_Peer_CheckTrashRequest {
    init(_ demand: TrashDemand) {
        self.init()
        owner = demand.tenant
        machines = demand.machines.map(\.description)
        volumes = demand.volumes.map(\.description)
        snapshots = demand.snapshots.map(\.description)
        writtenBytes = demand.written.bytes
    }
}

extension TrashDemand {
    init(_ message: Covey_Peer_CheckTrashRequest) {
        self.init(tenant: message.owner)
        machines = message.machines.compactMap { MachineID($0) }
        volumes = message.volumes.compactMap { VolumeID($0) }
        snapshots = message.snapshots.compactMap { SnapshotID($0) }
        written = ByteCount(message.writtenBytes)
    }
}
