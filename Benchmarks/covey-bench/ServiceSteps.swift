internal import CoveyControl
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyTesting
internal import Logging

/// The service controller on a real etcd, with services of one replica and nodes that are only records.
struct ServiceSteps {
    private static let nodes = 10
    private static let sample = 100

    let place: String
    let rounds: Int

    /// The seconds of a step among 100 and 1,000 services: `look-N` changes nothing, and `create-N` adds a replica.
    func run() async throws -> [String: [Double]] {
        var result: [String: [Double]] = [:]
        var clusters: [(controller: ServiceController, services: [ServiceID])] = []
        for count in [100, 1000] {
            let repositories = try await open("\(place)/\(count)")
            var controller = ServiceController(
                repositories, node: NodeID(high: 0, low: 1), logger: Logger(label: "bench"))
            var services: [ServiceID] = []
            var creations: [Double] = []
            for number in 0..<count {
                let service = ReplicatedService.simulated("s\(number)", of: MachineSpec(image: "busybox"))
                let id = try await repositories.services.create(service, requestID: "\(number)").metadata.id
                creations.append(try await seconds { try await controller.step(id) })
                guard let replica = try await repositories.serviceReplicas.list(of: id).first else {
                    throw CoveyError(.failure, "service \(number) has no replica")
                }
                _ = try await repositories.machines.updateStatus(replica.metadata.id) { $0.simulateReady() }
                services.append(id)
            }
            result["create-\(count)"] = creations.suffix(10)
            clusters.append((controller, services))
        }
        for _ in 0..<rounds {
            for (index, cluster) in clusters.enumerated() {
                let taken = try await seconds {
                    for id in cluster.services.prefix(Self.sample) { try await clusters[index].controller.step(id) }
                }
                result["look-\(cluster.services.count)", default: []].append(taken / Double(Self.sample))
            }
        }
        return result
    }

    private func open(_ place: String) async throws -> Repositories {
        let repositories = try await PlacementRate.openCluster(place, nodes: Self.nodes)
        try await repositories.tenants.setQuota(of: .standard) { $0[.services] = 1000 }
        return repositories
    }
}
