internal import CoveyControl
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyTesting
internal import Logging

/// The service controller on a real etcd, with services of one replica and nodes that are only records.
struct ServiceSteps {
    private struct Cluster {
        let size: Int
        let repositories: Repositories
        var controller: ServiceController
        let indexing: Task<Void, any Error>
        var services: [ServiceID] = []

        /// Returns the seconds of the step that creates its replica.
        mutating func addService() async throws -> Double {
            let name = "s\(services.count)"
            let service = ReplicatedService.simulated(name, of: MachineSpec(image: "busybox"))
            let id = try await repositories.services.create(service, requestID: name).metadata.id
            let taken = try await seconds { try await controller.step(id) }
            guard let replica = try await repositories.serviceReplicas.list(of: id).first else {
                throw CoveyError(.failure, "service \(name) has no replica")
            }
            _ = try await repositories.machines.updateStatus(replica.metadata.id) { $0.simulateReady() }
            services.append(id)
            return taken
        }
    }

    private static let nodes = 10
    private static let creations = 20
    private static let sample = 100

    let place: String
    let rounds: Int

    /// The seconds of a step among 100 and 1,000 services: `look-N` changes nothing, and `create-N` adds a replica.
    func run() async throws -> [String: [Double]] {
        var result: [String: [Double]] = [:]
        var clusters = [try await open(size: 100), try await open(size: 1000)]
        defer { for cluster in clusters { cluster.indexing.cancel() } }
        for _ in 0..<rounds {
            for (index, cluster) in clusters.enumerated() {
                let taken = try await seconds {
                    for id in cluster.services.prefix(Self.sample) { try await clusters[index].controller.step(id) }
                }
                result["look-\(cluster.size)", default: []].append(taken / Double(Self.sample))
            }
        }
        for _ in 0..<Self.creations {
            for index in clusters.indices {
                let taken = try await clusters[index].addService()
                result["create-\(clusters[index].size)", default: []].append(taken)
            }
        }
        return result
    }

    private func open(size: Int) async throws -> Cluster {
        let repositories = try await PlacementRate.openCluster("\(place)/\(size)", nodes: Self.nodes)
        try await repositories.tenants.setQuota(of: .standard) { $0[.services] = 2000 }
        let node = NodeID(high: 0, low: 1)
        let index = PlacementIndex(repositories, node: node)
        let controller = ServiceController(repositories, node: node, index: index, logger: Logger(label: "bench"))
        var cluster = Cluster(
            size: size, repositories: repositories, controller: controller, indexing: Task { try await index.run() })
        for _ in 0..<size { _ = try await cluster.addService() }
        return cluster
    }
}
