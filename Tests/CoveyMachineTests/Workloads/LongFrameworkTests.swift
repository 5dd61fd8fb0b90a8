import CoveySystem
import Testing

@Suite("Evaluation frameworks", .tags(.machine), .serialized)
struct LongFrameworkTests {
    @Test("harbor builds and passes a task on Docker's API and on E2B's, and waits at the quota")
    func harbor() async throws { try await run("frameworks.Harbor") }

    @Test("Inspect's checks of its Docker sandbox pass, except those that root cannot")
    func inspect() async throws { try await run("frameworks.Inspect") }

    private func run(_ module: String) async throws {
        let script = "\(Programs.checkout)/Tests/CoveyMachineTests/Docker/frameworks.sh"
        let frameworks = try await RunCache.persistent("frameworks", recipe: readText(script)) {
            try await SoftwareScope.build([script, $0])
        }
        try await DockerClients.run(module, variables: ["FRAMEWORKS=\(frameworks)"])
    }
}
