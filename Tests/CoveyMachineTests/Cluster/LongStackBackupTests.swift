import CoveyModel
import Testing

@Suite("A stack on three nodes is backed up to S3, and returns on one new host", .tags(.machine), .serialized)
struct LongStackBackupTests {
    @Test("nginx replicas, a built application and PostgreSQL with a secret")
    func stack() async throws { try await run("Stack") }

    @Test("the same as a Compose project")
    func compose() async throws { try await run("Compose") }

    @Test("the disks of two VMs on different nodes that write in turns agree")
    func instant() async throws { try await run("Instant") }

    @Test(
        "a restore or a replacement finishes after its daemon was killed",
        arguments: ["Killed.test_restore", "Killed.test_replacement"])
    func killed(scenario: String) async throws { try await run(scenario) }

    private func run(_ scenario: String) async throws {
        let software = try await SoftwareScope.root()
        let clients = try await DockerClients.prefix()
        let fixtures = ["Stack", "Compose"].contains(scenario) ? try await DockerClients.fixtures() : ""
        try await LocalCluster.with { cluster in
            let outcome = try await runProgram(
                "python3", ["-B", "\(Programs.checkout)/Tests/CoveyMachineTests/Services/recovery.py", scenario],
                environment: [
                    "COVEY": cluster.programs.covey, "CLUSTER": cluster.directory,
                    "KERNEL": cluster.programs.kernelPackage, "SOFTWARE": software, "DOCKER": clients,
                    "FIXTURES": fixtures,
                ],
                limit: .seconds(2400))
            print(outcome.text)
            guard outcome.code == 0 else { throw CoveyError(.failure, outcome.error) }
        }
    }
}
