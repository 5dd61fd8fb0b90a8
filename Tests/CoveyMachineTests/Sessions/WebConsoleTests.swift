import CoveyModel
import CoveySystem
import Testing

@Suite("The web console works in Chromium", .tags(.machine))
struct WebConsoleTests {
    /// The command that runs a script of `Tests/Web/console`. It needs `COVEY` and `COVEY_HOST`.
    static func command(_ script: String) -> [String] {
        ["\(Programs.checkout)/.build/web/bin/python", "-B", "\(Programs.checkout)/Tests/Web/console/\(script)", "-f"]
    }

    @Test("from login to a terminal, a fork and a daemon restart, for an administrator and a viewer")
    func standalone() async throws {
        try await TestNetwork.with { network in
            try await TestHost.with(in: network, kernel: true) { host in
                let environment = [
                    "COVEY": host.programs.covey, "COVEY_HOST": host.socket, "COVEY_TEST_REQUESTS": host.folder,
                ]
                async let restarted: Void = Self.restartOnRequest(host)
                let outcome = try await runProgram(
                    "env", network.enterHost + Self.command("standalone.py"), environment: environment,
                    limit: .seconds(900))
                try #require(outcome.code == 0, "\(outcome.error)")
                try await restarted
            }
        }
    }

    private static func restartOnRequest(_ host: TestHost) async throws {
        try await eventually("a stop is requested", within: .seconds(900)) { fileExists("\(host.folder)/stop") }
        try await host.stopDaemon()
        try await eventually("a start is requested", within: .seconds(180)) { fileExists("\(host.folder)/start") }
        try await host.start()
    }
}
