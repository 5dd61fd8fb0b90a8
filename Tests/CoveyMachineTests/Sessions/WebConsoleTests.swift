import CoveyModel
import CoveySystem
import Testing

@Suite("The web console works in Chromium", .tags(.machine))
struct WebConsoleTests {
    /// The command that runs a script of `Tests/Web/console`. It needs `COVEY` and `COVEY_HOST`.
    static func command(_ script: String) -> [String] {
        ["\(Programs.checkout)/.build/web/bin/python", "-B", "\(Programs.checkout)/Tests/Web/console/\(script)", "-f"]
    }

    @Test("an administrator logs in, uses a terminal and forks a VM; a viewer changes nothing; markup stays text")
    func essentials() async throws {
        let tests = [
            "a_login_url_works_once", "a_vm_is_created_used_forked_and_deleted", "a_viewer_changes_nothing",
            "markup_in_urls_and_errors_stays_text",
        ]
        try await TestNetwork.with { network in
            try await TestHost.with(in: network, kernel: true) { host in
                try await Self.browse(host, only: tests.map { "Standalone.test_\($0)" })
            }
        }
    }

    @Test("from login to a terminal, a fork and a daemon restart, for an administrator and a viewer")
    func standalone() async throws {
        try await TestNetwork.with { network in
            try await TestHost.with(in: network, kernel: true) { host in
                async let restarted: Void = Self.restartOnRequest(host)
                try await Self.browse(host)
                try await restarted
            }
        }
    }

    private static func browse(_ host: TestHost, only tests: [String] = []) async throws {
        let environment = ["COVEY": host.programs.covey, "COVEY_HOST": host.socket, "COVEY_TEST_REQUESTS": host.folder]
        let outcome = try await runProgram(
            "env", host.enter + command("standalone.py") + tests, environment: environment, limit: .seconds(900))
        try #require(outcome.code == 0, "\(outcome.error)")
    }

    private static func restartOnRequest(_ host: TestHost) async throws {
        try await eventually("a stop is requested", within: .seconds(900)) { fileExists("\(host.folder)/stop") }
        try await host.stopDaemon()
        try await eventually("a start is requested", within: .seconds(180)) { fileExists("\(host.folder)/start") }
        try await host.start()
    }
}
