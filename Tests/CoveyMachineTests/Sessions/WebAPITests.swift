import CoveyModel
import Testing

@Suite("The HTTP API works with curl and Python", .tags(.machine))
struct WebAPITests {
    /// Runs a script of `Tests/Web/api` in the host's network, and fails if it does.
    static func run(_ script: String, on host: TestHost, environment: [String: String] = [:]) async throws {
        let command = [
            "\(Programs.checkout)/.build/web/bin/python", "-B", "\(Programs.checkout)/Tests/Web/api/\(script)",
        ]
        let own = ["COVEY": host.programs.covey, "COVEY_HOST": host.socket]
        let outcome = try await runProgram(
            "env", host.enter + command, environment: own.merging(environment) { $1 }, limit: .seconds(900))
        try #require(outcome.code == 0, "\(outcome.error)")
    }

    @Test("the manual's examples work on real VMs")
    func examples() async throws {
        try await TestNetwork.with { network in
            try await TestHost.with(configuration: "http:\n  listen: 127.0.0.1:7480\n", in: network, kernel: true) {
                try await Self.run("examples.py", on: $0)
            }
        }
    }

    @Test("the manual's examples on loopback and its nginx block; pulls, terminals, files and imports over TLS")
    func realVMs() async throws {
        try await TestNetwork.with { network in
            let registry = try await TestRegistry(in: network)
            defer { withExtendedLifetime(registry) {} }
            func configuration(_ address: String) -> String {
                "http:\n  listen: \(address):7480\nregistry:\n  plain-http: \(registry.host)\n"
            }
            try await TestHost.with(configuration: configuration("127.0.0.1"), in: network, kernel: true) { host in
                try await Self.run("examples.py", on: host)
                try await Self.run("reverse_proxy.py", on: host)
                try await host.stopDaemon()
                try host.configure(configuration("198.51.100.2"))
                try await host.start()
                try await Self.run(
                    "end_to_end.py", on: host,
                    environment: ["REGISTRY": registry.host, "KERNEL_PACKAGE": host.programs.kernelPackage])
            }
        }
    }
}
