import CoveyModel
import Testing

@Suite("Services on a cluster, with nginx and a client that never pauses", .tags(.machine), .serialized)
struct LongServiceTests {
    @Test("no request fails through an update, a rollback, a scale-down and a kernel update")
    func updates() async throws { try await run("Updates") }

    @Test("images that never get ready or crash are rolled back, although the leader is killed")
    func failures() async throws { try await run("Failures") }

    @Test("no request fails through drains, a rebalance and a shutdown, and the count is restored after a power cut")
    func nodes() async throws { try await run("Nodes") }

    @Test("replicas keep their volumes through an update, a scale-down and a failover")
    func volumes() async throws { try await run("Volumes") }

    @Test("with the documented WireGuard configuration, nothing else passes between the nodes")
    func wireGuard() async throws { try await run("WireGuard") }

    private func run(_ scenario: String) async throws {
        try await LocalCluster.with { cluster in
            let outcome = try await runProgram(
                "python3", ["-B", "\(Programs.checkout)/Tests/CoveyMachineTests/Services/scenarios.py", scenario],
                environment: [
                    "COVEY": cluster.programs.covey, "CLUSTER": cluster.directory,
                    "KERNEL": cluster.programs.kernelPackage,
                ],
                limit: .seconds(2400))
            print(outcome.text)
            guard outcome.code == 0 else { throw CoveyError(.failure, outcome.error) }
        }
    }
}
