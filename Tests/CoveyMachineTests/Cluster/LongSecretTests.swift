import CoveyModel
import CoveySystem
import Testing

@Suite("Secrets in a cluster and in backups", .tags(.machine), .serialized)
struct LongSecretTests {
    private func expectSent(_ value: String, through host: LocalCluster.Host) async throws {
        let digest = try await runScript(#"printf %s "$1" | sha1sum | cut -c 1-40"#, value).text
        let ask = #"timeout 60 wget -qO- --header "Authorization: Bearer $TOKEN" https://api.example/"#
        try await eventually("the site gets \(value)", within: .seconds(120)) {
            try await host.run("exec", "agent", "--", "sh", "-c", ask).text == digest
        }
    }

    @Test("a node that joins gets the key, and serves a VM that migrates to it")
    func migration() async throws {
        try await TestSites.with { sites in
            try await LocalCluster.with(settings: ["COVEY_GUEST_CA": sites.ca]) { cluster in
                // Host c stays outside the cluster.
                try await sites.serve(in: ["\(Programs.checkout)/scripts/local-cluster", "in", cluster.directory, "c"])
                { try await migrate(cluster) }
            }
        }
    }

    private func migrate(_ cluster: LocalCluster) async throws {
        let a = cluster.a
        let b = cluster.b
        try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
        try await a.succeed("secret", "create", "api", "--for", "api.example", input: Array("first".utf8))
        let token = try await a.succeed("cluster", "init", "-q", "--advertise", a.address).lines.joined()
        try await a.succeed(
            "vm", "create", "--name", "agent", "--secret", "TOKEN=api", "--add-host",
            "api.example:\(cluster.c.address)", "busybox")
        try await expectSent("first", through: a)
        try #require(try await b.join(token).code == 0)
        try await eventually("node b has the key") { (try? listFolder("\(b.root)/state/secret-keys"))?.count == 1 }
        try await a.succeed("vm", "migrate", "agent", "--to", "b")
        try await expectSent("first", through: b)
        try await a.succeed("secret", "rotate-key")
        try await a.succeed("secret", "set", "api", input: Array("second".utf8))
        try await expectSent("second", through: a)
        #expect(try await a.succeed("vm", "connections", "agent").text.contains("sent secret api"))
        try await a.succeed("vm", "set", "agent", "--secret", "MORE=api")
        #expect(try await a.succeed("exec", "agent", "--", "env").text.contains("MORE=covey_secret_"))
        try await a.succeed("rm", "-f", "agent")
    }

    @Test("a restore on another host needs the key")
    func restore() async throws {
        let saved = "/tmp/cvy-k-\(UInt32.random(in: .min ... .max))"
        try makeFolder(saved)
        defer { try? removeTree(saved) }
        try await TestHost.with(networking: false, templates: false) { old in
            try await old.succeed("secret", "create", "db", input: Array("password".utf8))
            try await old.succeed("system", "backup", "\(saved)/backup")
            try await runScript(#"cp -a "$1/state/secret-keys" "$2/""#, old.root, saved)
        }
        try await TestHost.with(start: false, networking: false, templates: false) { new in
            try await new.succeed("system", "restore", "\(saved)/backup", "--root", new.root)
            try await new.start()
            try await new.importKernel()
            let run = ["run", "--rm", "--secret", "P=db", "busybox", "sh", "-c", "echo $P"]
            let refused = try await new.run(run)
            #expect(refused.code != 0 && refused.error.contains("secret-keys"), "\(refused)")
            try await runScript(#"cp -a "$1/secret-keys" "$2/state/""#, saved, new.root)
            #expect(try await new.run(run).text == "password\n")
        }
    }
}
