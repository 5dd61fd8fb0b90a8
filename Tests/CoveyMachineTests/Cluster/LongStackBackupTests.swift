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

    @Test("an ordinary user's PostgreSQL in a bind mount returns on a wiped host, as a copy, and in place")
    func directories() async throws { try await run("Shop.test_host", of: "completeness") }

    @Test("the same after the loss of a node before the last backup")
    func lostNode() async throws { try await run("Shop.test_cluster", of: "completeness") }

    @Test("a webhook hears of the drills of a database that does not start, and of a store with a missing pack")
    func drills() async throws { try await run("Shop.test_drills", of: "completeness") }

    @Test("a trial beside its original costs that no backup in ten periods, and reaches nothing")
    func trial() async throws { try await run("Trial", of: "completeness") }

    private func run(_ scenario: String, of file: String = "recovery") async throws {
        let software = try await SoftwareScope.root()
        let clients = try await DockerClients.prefix()
        let fixtures = ["Stack", "Compose"].contains(scenario) ? try await DockerClients.fixtures() : ""
        // It mounts other files over the host's subordinate IDs.
        let command = file == "recovery" ? ["python3"] : ["unshare", "--mount", "python3"]
        try await LocalCluster.with { cluster in
            let outcome = try await runProgram(
                command[0],
                command.dropFirst() + [
                    "-B", "\(Programs.checkout)/Tests/CoveyMachineTests/Services/\(file).py", scenario,
                ],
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
