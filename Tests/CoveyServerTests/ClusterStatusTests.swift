import CoveyClient
import CoveyModel
import CoveyRepositories
import Testing

@Suite(.timeLimit(.minutes(10))) struct ClusterStatusTests {
    @Test("the status names the features that an older node lacks, until it is upgraded")
    func olderNode() async throws {
        try await TestCluster.with(nodes: 2) { cluster in
            func warnings(withFeatures features: [String]) async throws -> [String] {
                try await cluster.repositories.nodes.updateStatus(cluster.hosts[1].id) { $0.features = features }
                let status = try await cluster.local { try await $0.cluster.status() }
                return status.warnings.filter { $0.contains("upgraded") }
            }
            let older = ClusterFeature.supported.filter { $0 != "secrets" && $0 != "services" }
            let before = try await warnings(withFeatures: older)
            #expect(before == ["off until node b is upgraded: secrets, services"])
            let after = try await warnings(withFeatures: ClusterFeature.supported)
            #expect(after == [])
        }
    }
}
