import CoveySystem
import Testing

/// Docker Hub is out of reach, so the hosts get the images of ``SoftwareScope`` under the names that the pages use.
@Suite("The manual's commands, as written", .tags(.machine), .serialized, SoftwareScope())
struct ManualTests {
    private let fixture: SoftwareScope.Fixture

    init() throws { fixture = try #require(SoftwareScope.current) }

    @Test("the README's tour works in order, from one host to a cluster with a remote client")
    func tour() async throws {
        try await LocalCluster.with { cluster in
            try await prepare(cluster, images: ["nginx": "nginx"])
            // The two differ only in their default command, which the tour replaces.
            try await cluster.a.succeed("image", "tag", "nginx", "python")
            try await follow(
                "README.md", "## Tour",
                hosts: [Self.prompt(cluster.a), Self.prompt(cluster.b), Self.laptop(in: cluster)])
        }
    }

    @Test("the cluster tutorial prints what it shows")
    func cluster() async throws {
        try await LocalCluster.with { cluster in
            try await prepare(cluster, images: ["nginx": "nginx", "postgres": "postgres:17"])
            try await follow(
                "docs/TUTORIAL-cluster.md", "# Three hosts, a service and a backup",
                hosts: cluster.hosts.map { "\(Self.prompt($0)) BACKUPS=\(cluster.directory)/backups" })
        }
    }

    @Test("the tutorial of a stack's fork prints what it shows")
    func stackFork() async throws {
        try await LocalCluster.with { cluster in
            try await prepare(cluster, images: ["nginx": "nginx", "postgres": "postgres:17"])
            try await follow(
                "docs/TUTORIAL-stack-fork.md", "# A private copy of an application", hosts: [Self.prompt(cluster.a)])
        }
    }

    /// They share the hosts, so each example removes what it creates. Those with prompts follow the one that forms the cluster.
    @Test("the example that opens each how-to prints what it shows")
    func howTos() async throws {
        let first = "docs/HOWTO-cluster.md"
        // These need other clients or apt. `LongManualTests` and the modules `manual.py` run them.
        let elsewhere = ["docker", "patching", "sandboxes", "ssh"].map { "docs/HOWTO-\($0).md" }
        var single: [String] = []
        var clustered: [String] = []
        for page in try await runScript(#"cd "$1"; ls docs/HOWTO-*.md"#, Programs.checkout).lines where page != first {
            let sections = try readText("\(Programs.checkout)/\(page)").split(separator: "\n## ")
            guard !elsewhere.contains(page) else { continue }
            guard let example = sections.first(where: { $0.hasPrefix("Example\n") }) else { continue }
            if example.contains("\na$ ") { clustered.append(page) } else { single.append(page) }
        }
        try #require(!single.isEmpty && !clustered.isEmpty)
        try await LocalCluster.with { cluster in
            try await prepare(cluster, images: ["nginx": "nginx", "postgres": "postgres:17"])
            let hosts = cluster.hosts.map { "\(Self.prompt($0)) BACKUPS=\(cluster.directory)/backups" }
            for page in single + [first] + clustered {
                try await follow(page, "## Example", hosts: hosts + [Self.laptop(in: cluster)])
            }
        }
    }

    /// Gives host a the kernel, and images of the fixture under new names.
    private func prepare(_ cluster: LocalCluster, images: [String: String]) async throws {
        try await cluster.a.succeed("kernel", "import", cluster.programs.kernelPackage)
        for (image, name) in images {
            let archive = "\(cluster.directory)/\(image).tar"
            try await fixture.export(image, to: archive)
            try await cluster.a.succeed("image", "import", archive, name)
        }
    }

    private static func enter(_ host: LocalCluster.Host) -> String {
        "'\(Programs.checkout)/scripts/local-cluster' in \(host.cluster.directory) \(host.name) env"
    }

    private static func prompt(_ host: LocalCluster.Host) -> String {
        "\(host.name)=\(enter(host)) COVEY_HOST=unix:\(host.root)/covey.sock"
    }

    private static func laptop(in cluster: LocalCluster) -> String {
        "laptop=\(enter(cluster.c)) COVEY_HOST=unix:\(cluster.directory)/no-daemon.sock"
    }

    /// Runs the commands under a heading. `follow.py` describes the notation and `hosts`.
    private func follow(_ page: String, _ heading: String, hosts: [String]) async throws {
        let arguments: [String] = ["\(Programs.checkout)/\(page)", heading] + hosts
        let outcome = try await runProgram(
            "\(Programs.checkout)/Tests/CoveyMachineTests/Manual/follow.py", arguments,
            environment: ["PATH": "\(fixture.host.programs.folder):/usr/sbin:/usr/bin"], limit: .seconds(1500))
        print(outcome.text)
        try #require(outcome.code == 0, "\(outcome)")
    }
}

@Suite("The manual's examples that fetch Debian's kernel", .tags(.machine), .host(networking: false))
struct LongManualTests {
    @Test("they print what they show")
    func howTos() async throws {
        let host = try await TestHost.current()
        // The first imports the kernel whose tools disk has the SSH server.
        for page in ["patching", "ssh"] {
            let outcome = try await runProgram(
                "\(Programs.checkout)/Tests/CoveyMachineTests/Manual/follow.py",
                ["\(Programs.checkout)/docs/HOWTO-\(page).md", "## Example", "host=env COVEY_HOST=\(host.socket)"],
                environment: ["PATH": "\(host.programs.folder):/usr/sbin:/usr/bin"], limit: .seconds(1500))
            print(outcome.text)
            try #require(outcome.code == 0, "\(outcome)")
        }
    }
}
