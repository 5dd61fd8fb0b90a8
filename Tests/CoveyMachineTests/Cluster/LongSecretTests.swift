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

    @Test("with guest.egress-ca: on-demand, a VM gets the CA with its first secret")
    func onDemand() async throws {
        try await TestHost.with(
            configuration: "guest:\n  egress-ca: on-demand\n", kernel: true, networking: true, templates: false
        ) { host in
            try await host.create("agent")
            let count = "cat $NODE_EXTRA_CA_CERTS /dev/null | grep -c BEGIN"
            #expect(try await host.guest("agent", count).lines == ["0"])
            try await host.succeed("secret", "create", "api", "--for", "api.example", input: Array("first".utf8))
            try await host.succeed("vm", "set", "agent", "--secret", "TOKEN=api")
            #expect(try await host.guest("agent", count).lines == ["1"])
        }
    }

    @Test("an image that is committed from a container with a secret does not have the CA")
    func commit() async throws {
        try await TestHost.with(kernel: true, networking: true, templates: false) { host in
            let docker = try await DockerClients.prefix() + "/bin/docker"
            func shell(_ script: String) async throws -> [String] {
                let prelude =
                    "set -e; export DOCKER_HOST=unix://\(host.root)/covey-docker.sock DOCKER_CONFIG=\(host.folder)"
                return try await runScript("\(prelude); docker() { \(docker) \"$@\"; }; \(script)").lines
            }
            try await host.succeed("run", "--rm", "busybox", "true")
            try await host.succeed("image", "tag", "busybox", "box")
            _ = try await shell(
                "docker run -d --name app box sh -c 'mkdir -p /etc/ssl/certs; echo own >/etc/ssl/certs/ca-certificates.crt; sleep 900'"
            )
            try await host.succeed("secret", "create", "api", "--for", "api.example", input: Array("first".utf8))
            try await host.succeed("vm", "set", "app", "--secret", "TOKEN=api")
            let search = "grep -rh -e own -e BEGIN /etc/ssl /usr/local/share"
            #expect(try await shell("docker exec app \(search)").count == 3)
            #expect(try await shell("docker commit app saved >/dev/null; docker run --rm saved \(search)") == ["own"])
        }
    }

    @Test("the services of systemd trust the CA, and a trust store that is shared from the host is not changed")
    func systemd() async throws {
        let root = try await RunCache.persistent(
            "debian-root", recipe: Programs.shared().kernelName + CoveyVersion.current
        ) { directory in
            try await TestHost.with(kernel: true, networking: false, templates: false) { builder in
                try await builder.succeed("image", "build", "debian", limit: .seconds(600))
                try await builder.saveRoot(to: directory)
            }
        }
        try await TestHost.with(start: false, networking: true, templates: false) { host in
            try await host.start(copying: root)
            let shared = "\(host.folder)/certs"
            try await runScript(#"mkdir "$1" && cp /etc/ssl/certs/ca-certificates.crt "$1""#, shared)
            try await host.succeed(
                "vm", "create", "--name", "deb", "-m", "512M", "--share", "\(shared):/etc/ssl/certs", "debian",
                limit: .seconds(180))
            let script = #"systemd-run -qP sh -c 'tail -n 5 "$SSL_CERT_FILE"; tail -n 5 "$NODE_EXTRA_CA_CERTS"'"#
            let lines = try await host.guest("deb", script).lines
            #expect(lines.count == 10 && lines.prefix(5) == lines.suffix(5), "\(lines)")
            try await runScript(#"cmp /etc/ssl/certs/ca-certificates.crt "$1/ca-certificates.crt""#, shared)
        }
    }

    @Test("a restore on another host needs the key, except for VMs without secrets")
    func restore() async throws {
        let saved = "/tmp/cvy-k-\(UInt32.random(in: .min ... .max))"
        try makeFolder(saved)
        defer { try? removeTree(saved) }
        try await TestHost.with(networking: false, templates: false) { old in
            try await old.succeed("secret", "create", "db", input: Array("password".utf8))
            try await old.succeed("system", "backup", "\(saved)/backup")
            try await runScript(#"cp -a "$1/state/secret-keys" "$2/""#, old.root, saved)
        }
        try await TestHost.with(start: false, networking: true, templates: false) { new in
            try await new.succeed("system", "restore", "\(saved)/backup", "--root", new.root)
            try await new.start()
            try await new.importKernel()
            let run = ["run", "--rm", "--secret", "P=db", "busybox", "sh", "-c", "echo $P"]
            let refused = try await new.run(run)
            #expect(refused.code != 0 && refused.error.contains("secret-keys"), "\(refused)")
            try await new.succeed("run", "--rm", "busybox", "true")
            try await runScript(#"cp -a "$1/secret-keys" "$2/state/""#, saved, new.root)
            #expect(try await new.run(run).text == "password\n")
        }
    }
}
