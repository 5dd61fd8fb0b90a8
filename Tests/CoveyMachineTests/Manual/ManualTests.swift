import Testing

/// Docker Hub is out of reach, so the hosts get the images of ``SoftwareScope`` under the names that the pages use.
@Suite("The manual's commands, as written", .tags(.machine), .serialized, SoftwareScope())
struct ManualTests {
    private let fixture: SoftwareScope.Fixture

    init() throws { fixture = try #require(SoftwareScope.current) }

    @Test("the tutorial prints what it shows, and its cleanup leaves nothing")
    func tutorial() async throws {
        let host = fixture.host
        for (image, name) in [("postgres", "postgres:17"), ("python", "python")] {
            try await host.succeed(
                "image", "pull", "\(fixture.registry)/\(image)", "--name", name, limit: .seconds(300))
        }
        let enter = fixture.network.enterHost.joined(separator: " ")
        try await follow("docs/TUTORIAL.md", "# Tutorial", hosts: ["host=\(enter) env COVEY_HOST=\(host.socket)"])
        for noun in ["vm", "snapshot", "volume"] {
            let left = try await host.succeed(noun, "ls", "-q").lines
            #expect(left.isEmpty, "\(noun)")
        }
    }

    @Test("the README's tour works in order, from one host to a cluster with a remote client")
    func tour() async throws {
        try await LocalCluster.with { cluster in
            let archive = "\(cluster.directory)/nginx.tar"
            let copy: [String] = [
                "skopeo", "--insecure-policy", "copy", "-q", "--src-tls-verify=false",
                "docker://\(fixture.registry)/nginx", "oci-archive:\(archive)",
            ]
            try await SoftwareScope.build(fixture.network.enterHost + copy)
            try await cluster.a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await cluster.a.succeed("image", "import", archive, "nginx")
            // The two differ only in their default command, which the tour replaces.
            try await cluster.a.succeed("image", "tag", "nginx", "python")
            let enter = "'\(Programs.checkout)/scripts/local-cluster' in \(cluster.directory)"
            let hosts: [String] = [
                "a=\(enter) a env COVEY_HOST=unix:\(cluster.a.root)/covey.sock",
                "b=\(enter) b env COVEY_HOST=unix:\(cluster.b.root)/covey.sock",
                "laptop=\(enter) c env COVEY_HOST=unix:\(cluster.directory)/no-daemon.sock",
            ]
            try await follow("README.md", "## Tour", hosts: hosts)
        }
    }

    /// Runs the commands under a heading. `follow.py` describes the notation and `hosts`.
    private func follow(_ page: String, _ heading: String, hosts: [String]) async throws {
        let arguments: [String] = ["\(Programs.checkout)/\(page)", heading] + hosts
        let outcome = try await runProgram(
            "\(Programs.checkout)/Tests/CoveyMachineTests/Manual/follow.py", arguments,
            environment: ["PATH": "\(fixture.host.programs.folder):/usr/sbin:/usr/bin"], limit: .seconds(900))
        try #require(outcome.code == 0, "\(outcome)")
    }
}
