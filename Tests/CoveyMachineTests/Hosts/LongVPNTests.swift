import CoveyModel
import CoveySystem
import Testing

@Suite("A host with a VPN's routes", .tags(.machine), .serialized)
struct LongVPNTests {
    private static let project = """
        services:
          web:
            image: site:1
            pull_policy: never
            command: [sh, -c, "mkdir -p /www && echo hello >/www/x && exec busybox httpd -f -p 80 -h /www"]
            stop_signal: SIGKILL
            mem_limit: 128m
            ports: ["127.0.0.1:8000:80"]

        """

    @Test(
        "a VM, a Compose project and a stack fork work, whether the routes come before or after the first start",
        arguments: ["0.0.0.0/1 128.0.0.0/1", "10.0.0.0/8 172.16.0.0/12"], [true, false])
    func routes(routes: String, comeFirst: Bool) async throws {
        let clients = try await DockerClients.prefix()
        let connect = "set -e; for block in \(routes); do ip route add $block via 198.51.100.1; done"
        let configuration = "network:\n  resolvers: 203.0.113.53\n  taps: 2\n"
        try await TestNetwork.with { network in
            if comeFirst { try await network.succeed(connect) }
            try await TestHost.with(configuration: configuration, in: network, kernel: true, templates: false) { host in
                if !comeFirst { try await network.succeed(connect) }
                try await host.create("plain")
                try await host.succeed("image", "tag", "busybox", "site:1")
                if !comeFirst {
                    // A daemon remembers the routes for a few seconds.
                    try await host.stopDaemon()
                    try await host.start()
                }
                try await compose(host, clients, "-p shop up -d")
                try await expectPage(at: "127.0.0.1:8000", network)
                try await host.succeed("stack", "fork", "shop", "--as", "copy", limit: .seconds(300))
                let port = try await compose(host, clients, "-p copy port web 80").lines.first ?? ""
                try await expectPage(at: "\(port)", network)
                for name in ["plain", "shop-web-1"] {
                    let answer = try await host.guest(name, "timeout 20 wget -qO- http://203.0.113.1/")
                    #expect(answer.text == "203.0.113.1 from 198.51.100.2\n", "\(name): \(answer)")
                }
                try await host.succeed("network", "create", "named", "--block", "10.200.0.0/24")
            }
        }
    }

    @Test("the daemon starts although no block is left, and a named default network serves")
    func exhausted() async throws {
        try await TestNetwork.with { network in
            try await network.succeed("ip address add 10.200.0.1/16 dev uplink")
            try await TestHost.with(configuration: "network:\n  pool: 10.200.0.0/16\n", in: network) { host in
                let refused = try await host.run("network", "create", "web")
                #expect(refused.code != 0 && refused.error.contains("network.pool"), "\(refused)")
                try await host.succeed("network", "create", "default", "--block", "10.201.0.0/24")
            }
        }
    }

    @discardableResult
    private func compose(_ host: TestHost, _ clients: String, _ words: String) async throws -> Outcome {
        try writeFileAtomically("\(host.folder)/compose.yaml", Array(Self.project.utf8))
        let script = """
            cd \(host.folder) && mkdir -p docker && ln -sfn \(clients)/libexec/docker/cli-plugins docker/cli-plugins &&
            \(clients)/bin/docker --config docker -H unix://\(host.root)/covey-docker.sock compose \(words)
            """
        let outcome = try await runProgram("/bin/sh", ["-c", script], limit: .seconds(300))
        guard outcome.code == 0 else { throw CoveyError(.failure, "compose \(words): \(outcome)") }
        return outcome
    }

    private func expectPage(at address: String, _ network: TestNetwork) async throws {
        try await eventually("\(address) serves its page", within: .seconds(120)) {
            try await network.run("timeout 20 busybox wget -qO- http://\(address)/x").text == "hello\n"
        }
    }
}
