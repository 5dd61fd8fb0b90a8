import CoveyModel
import Testing

@Suite("nginx, a Python application and PostgreSQL are forked together, and sleep", .tags(.machine), .serialized)
struct LongStackForkTests {
    fileprivate static let scripts = "\(Programs.checkout)/Tests/CoveyMachineTests/Stacks"

    @Test("three copies of a stack under load are consistent and apart, and 50 clients wake one once")
    func stack() async throws { try await run("forks.Stack") }

    @Test("the same for a Compose project, whose copies Compose manages")
    func compose() async throws { try await run("forks.Compose") }

    @Test("nothing of a partial copy remains after a daemon kill at any stage, or on a full disk")
    func killed() async throws { try await run("faults.Killed", ownVolumes: true) }

    @Test("a stack on three nodes is forked, wakes by a cluster port, and sleeps through a drain and a reboot")
    func cluster() async throws { try await run("faults.Cluster") }

    @Test("one command brings PostgreSQL's rows back after compose down -v, and after a copy's TTL")
    func undoCompose() async throws { try await run("undo.Compose") }

    @Test("a tenant's token is enough for both")
    func undoComposeWithToken() async throws { try await run("undo.ComposeWithToken") }

    @Test("one command with a tenant's token undoes the restore of a wrong backup, and volume rm")
    func undoTenant() async throws { try await run("undo.Tenant") }

    /// - Parameter ownVolumes: Whether the volumes are on a small file system, which the test may fill.
    private func run(_ scenario: String, ownVolumes: Bool = false) async throws {
        let software = try await SoftwareScope.root()
        let clients = try await DockerClients.prefix()
        try await LocalCluster.with { cluster in
            if ownVolumes { try await runScript(#"mount -t tmpfs -o size=3g volumes "$1/volumes""#, cluster.a.root) }
            try await cluster.a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await cluster.a.succeed("image", "register", "software", software, "--init", "none")
            let variables = [
                "PATH": "\(cluster.programs.folder):/usr/sbin:/usr/bin", "CLUSTER": cluster.directory,
                "PYTHONPATH": "\(Self.scripts):\(Programs.checkout)/Benchmarks/bench", "DOCKER": clients,
            ]
            let outcome = try await runProgram(
                "\(Programs.checkout)/scripts/local-cluster",
                ["in", cluster.directory, "a", "python3", "-B", "-m", "unittest", scenario],
                environment: cluster.a.environment.merging(variables) { $1 }, limit: .seconds(1800))
            print(outcome.text)
            guard outcome.code == 0 else { throw CoveyError(.failure, outcome.error) }
        }
    }
}

@Suite("Stacks on Firecracker", .tags(.machine))
struct LongFirecrackerStackTests {
    @Test("three copies of a stack under load are consistent and apart, and 50 clients wake one once")
    func stack() async throws {
        let software = try await SoftwareScope.root()
        try await NestedKVM.expectSuccess(of: "stacks.sh") { host in
            try await host.succeed("image", "register", "software", software, "--init", "none", limit: .seconds(600))
            // initdb would take the nested VM many minutes.
            try await host.succeed("volume", "create", "data", "--size", "512M")
            let data = "/var/lib/postgresql/data"
            try await host.succeed(
                "run", "--rm", "--volume", "data:\(data)", "-e",
                "PATH=/usr/local/bin:/usr/bin:/usr/lib/postgresql/15/bin",
                "-e", "PGDATA=\(data)/db", "-e", "POSTGRES_PASSWORD=unused", "-e", "POSTGRES_HOST_AUTH_METHOD=trust",
                "software", "--", "postgres-entrypoint.sh", "postgres", "--version", limit: .seconds(600))
            try await runScript(
                #"cp "$1/forks.py" "$2/Benchmarks/bench/shop.py" "$3/payload/""#, LongStackForkTests.scripts,
                Programs.checkout, host.folder)
            try await runScript(
                #"mkdir "$2/payload/root"; cp -a "$1/volumes" "$2/payload/root/""#, host.root, host.folder)
        }
    }
}
