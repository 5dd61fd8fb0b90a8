import CoveyModel
import Testing

@Suite(
    "PostgreSQL keeps its data and its backups when its host loses power during a replacement", .tags(.machine),
    .serialized)
struct LongReplacementTests {
    @Test("as a service")
    func service() async throws { try await run("Service") }

    @Test("in a stack")
    func stack() async throws { try await run("Stack") }

    @Test("in a Compose project")
    func compose() async throws { try await run("Compose") }

    private func run(_ scenario: String) async throws {
        let software = try await SoftwareScope.root()
        let clients = try await DockerClients.prefix()
        try await LocalCluster.with { cluster in
            let outcome = try await runProgram(
                "python3", ["-B", "\(Programs.checkout)/Tests/CoveyMachineTests/Services/replacements.py", scenario],
                environment: [
                    "COVEY": cluster.programs.covey, "CLUSTER": cluster.directory,
                    "KERNEL": cluster.programs.kernelPackage, "SOFTWARE": software, "DOCKER": clients,
                ],
                limit: .seconds(2400))
            print(outcome.text)
            guard outcome.code == 0 else { throw CoveyError(.failure, outcome.error) }
        }
    }
}
