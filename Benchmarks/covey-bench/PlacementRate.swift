internal import CoveyControl
internal import CoveyEtcdStore
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyTesting
internal import Foundation
internal import Logging

/// The placement controller on a real etcd, with 100 nodes that are only records.
struct PlacementRate {
    private static let nodes = 100

    let place: String
    let machines: Int
    let rounds: Int

    /// Per second in each round: committed bindings of a full queue (`placements`), and bare sequential `puts`.
    func run() async throws -> [String: [Double]] {
        var result: [String: [Double]] = [:]
        let bare = try BareEtcd(place)
        for round in 0..<rounds {
            result["placements", default: []].append(Double(machines) / (try await drain("\(place)/\(round)")))
            let value = [UInt8](repeating: 0x78, count: 1200)
            let taken = try await seconds { for number in 0..<machines { try await bare.put("\(number)", value) } }
            result["puts", default: []].append(Double(machines) / taken)
        }
        bare.close()
        return result
    }

    /// A new cluster whose nodes are only records.
    static func openCluster(_ place: String, nodes: Int) async throws -> Repositories {
        let store = try await EtcdStore.open(EtcdAddress(place))
        let now: @Sendable () -> Timestamp = { Timestamp(milliseconds: Int64(Date().timeIntervalSince1970 * 1000)) }
        let repositories = try await Repositories.open(store, ids: IdentifierSource(time: now), now: now)
        try await repositories.nodes.formCluster(id: "bench")
        for number in 1...nodes {
            let id = NodeID(high: 0, low: UInt64(number))
            try await repositories.nodes.register(.simulated("n\(number)", id: id, cpus: 256, memory: .gibibytes(256)))
            _ = try await store.transact(Transaction(success: [.put("presence/\(id)", [])]))
        }
        return repositories
    }

    private func drain(_ place: String) async throws -> Double {
        let repositories = try await Self.openCluster(place, nodes: Self.nodes)
        for number in 0..<machines {
            _ = try await repositories.machines.create(
                .standard, name: "vm\(number)", spec: MachineSpec(image: "busybox"), node: nil, requestID: "\(number)")
        }
        let controller = PlacementController(
            repositories, node: NodeID(high: 0, low: 1), now: repositories.now, logger: Logger(label: "bench"))
        let taken = try await seconds { try await controller.pass() }
        guard try await repositories.placements.queue().items.isEmpty else {
            throw CoveyError(.failure, "some VMs were not placed")
        }
        return taken
    }
}
