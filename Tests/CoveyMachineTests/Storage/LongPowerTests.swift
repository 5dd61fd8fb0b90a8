import CoveyModel
import Testing

@Suite("A host loses power at random points, and with it all that was not synced", .tags(.machine), .serialized)
struct LongPowerTests {
    @Test("nothing acknowledged is lost on SQLite")
    func sqlite() async throws { try await run(on: "sqlite") }

    @Test("nothing acknowledged is lost on etcd")
    func etcd() async throws { try await run(on: "etcd") }

    private func run(on store: String) async throws {
        let programs = try await Programs.shared()
        let outcome = try await runProgram(
            "\(Programs.checkout)/Tests/CoveyMachineTests/Power/run.sh", [store],
            environment: ["COVEY": programs.covey, "KERNEL": programs.kernelPackage], limit: .seconds(3600))
        print(outcome.text)
        guard outcome.code == 0 else { throw CoveyError(.failure, outcome.error) }
    }
}
