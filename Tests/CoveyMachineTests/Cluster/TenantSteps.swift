import CoveyModel
import CoveySystem
import Glibc
import Testing

/// What two tenants with tokens can do in a running cluster, as part of ``ClusterTests``.
struct TenantSteps {
    let cluster: LocalCluster

    /// Runs `covey` as an unprivileged user, from the switch's namespace, which has no daemon.
    private func command(_ token: String, _ nodes: [LocalCluster.Host], _ words: [String]) -> [String] {
        [
            "\(Programs.checkout)/scripts/local-cluster", "in", cluster.directory, "switch", "env",
            "COVEY_TOKEN=\(token)",
        ]
            + ["COVEY_HOST=" + nodes.map { "https://\($0.address)" }.joined(separator: ",")]
            + ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "\(cluster.directory)/covey"] + words
    }

    private func remote(_ token: String, _ nodes: [LocalCluster.Host], _ words: String...) async throws -> Outcome {
        let command = command(token, nodes, words)
        return try await runProgram(command[0], Array(command.dropFirst()), limit: .seconds(300))
    }

    /// Needs the image `site` and a kernel in tenant `default`.
    func run() async throws {
        let (a, b, c) = (cluster.a, cluster.b, cluster.c)
        // The switch is also the office network, with a web server.
        let office = """
            cp "$2" "$1/covey"; chmod 755 "$1/covey"
            "$3" in "$1" switch sh -ec 'ip address add 10.77.0.1/32 dev switch'
            "$3" in "$1" switch busybox httpd -p 80 -h "$1/image/www"; echo office > "$1/image/www/index.html"
            for node in a b c; do "$3" in "$1" $node ip route add default via 192.0.2.100; done
            """
        try await runScript(
            office, cluster.directory, cluster.programs.covey, "\(Programs.checkout)/scripts/local-cluster")
        try await a.succeed("kernel", "share")
        try await a.succeed("image", "share", "site")
        var tokens: [String] = []
        for (tenant, node) in [("red", "a"), ("blue", "b")] {
            let token = try await b.succeed("token", "create", "ci", "-q", "--tenant", tenant, "--role", "operator")
                .lines.joined()
            let started = try await remote(
                token, [c], "run", "-d", "--name", tenant, "--node", node, "--wait", "ready", "--ready", "tcp:80",
                "site", "sh", "-c",
                "hostname > /www/index.html; exec httpd -f -h /www")
            try #require(started.code == 0, "\(started)")
            tokens.append(token)
        }
        let red = tokens[0]
        #expect(
            try await remote(red, [b], "vm", "create", "--name", "idle", "--node", "b", "--no-start", "site").code == 0)
        #expect(try await remote(red, [b], "ps", "-a", "-q").lines.sorted() == ["idle", "red"])
        #expect(
            try await remote(red, [b], "exec", "--tenant", "blue", "blue", "true").error.contains(
                "lacks the permission"))
        #expect(try await remote(red, [b], "node", "ls").code == 6)

        let blue = try await runScript(
            #""$1" --host "unix:$2/covey.sock" --tenant blue vm inspect blue -o json | jq -r '.spec.networks[0].address'"#,
            cluster.programs.covey, a.root
        ).lines.joined()
        let probe = """
            for target in red.vm 192.0.2.100 10.77.0.1 \(blue) blue.vm blue.blue.vm web-1.default.vm; do
                wget -qO- http://$target/ 2>&1 | sed 's/.*bad address.*/unknown/; s/.*No route.*/refused/'
            done
            """
        let reached = try await remote(red, [c], "exec", "red", "sh", "-c", probe).lines
        #expect(reached == ["red", "office", "refused", "refused", "unknown", "unknown", "unknown"])
        try await c.succeed("tenant", "set", "red", "--allow", "10.77.0.1")
        try await eventually("the office is reached, and still no other tenant", within: .seconds(90)) {
            try await remote(red, [c], "exec", "red", "sh", "-c", probe).lines.dropFirst(2).prefix(2) == [
                "office", "refused",
            ]
        }

        // A revocation through one node ends a stream that a second forwards to a third.
        let words = command(red, [c], ["exec", "red", "sleep", "888"])
        let sleeper = try Child(words, environment: [:], log: "\(cluster.directory)/revoked.out")
        defer { try? sleeper.send(SIGKILL) }
        func sleeps() async throws -> Bool {
            try await a.succeed("exec", "--tenant", "red", "red", "ps").text.contains("sleep 888")
        }
        try await eventually("the exec runs", within: .seconds(90), sleeps)
        try await b.succeed("token", "rm", "ci", "--tenant", "red")
        #expect(try await sleeper.end(within: .seconds(90)) == .exited(125))
        #expect(try readText("\(cluster.directory)/revoked.out").contains("revoked"))
        try await eventually("the exec has ended", within: .seconds(90)) { try await !sleeps() }
        #expect(try await remote(red, [a], "ps").code == 6)

        try await a.succeed("rm", "-f", "--tenant", "red", "red", "idle")
        #expect(try await remote(tokens[1], [a], "rm", "-f", "blue").code == 0)
        for host in cluster.hosts { _ = try await host.shell("ip route delete default") }
        let log = try await c.succeed("audit", "ls", "--tenant", "blue").lines.joined(separator: "\n")
        #expect(log.contains("token:blue/ci") && log.contains("192.0.2.100:"), "\(log)")
    }
}
