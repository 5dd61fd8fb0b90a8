import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("Docker's clients", .tags(.machine))
struct DockerAPITests {
    @Test("the CLI and Compose run containers as VMs")
    func daily() async throws { try await DockerClients.run("daily", isLong: false) }
}

@Suite("Docker's clients, with a builder", .tags(.machine), .serialized)
struct LongDockerAPITests {
    @Test("Dockerfiles build, and a rebuild moves only its new layers")
    func builds() async throws { try await DockerClients.run("builds") }

    @Test("50 starts succeed on an overloaded host")
    func overloadedStarts() async throws { try await DockerClients.run("overload.Overload.test_starts") }

    @Test("20 forks with an ssh server and a hook succeed on an overloaded host")
    func overloadedForks() async throws { try await DockerClients.run("overload.Overload.test_forks") }

    @Test("a build succeeds on an overloaded host")
    func overloadedBuild() async throws { try await DockerClients.run("overload.Overload.test_build") }

    @Test("Compose and Testcontainers run real software")
    func projects() async throws { try await DockerClients.run("projects") }

    @Test("the tutorial and the manual's Compose project print what they show, and leave nothing")
    func manual() async throws { try await DockerClients.run("manual") }

    @Test("containers share a kernel, and each keeps its own life")
    func sharing() async throws { try await DockerClients.run("sharing") }

    @Test("a project with shared volumes, a sidecar and a Unix socket goes through Compose's daily commands")
    func sharedProject() async throws { try await DockerClients.run("shared_project") }

    @Test("a container joins at any time, and gets its memory and its mounts")
    func joining() async throws { try await DockerClients.run("joining") }

    @Test("a container has Docker's capabilities and devices beside others, and its restrictions hold")
    func confinement() async throws { try await DockerClients.run("confinement") }

    @Test("watchers see every change in a bind mount, and the host's files are only read")
    func watching() async throws { try await DockerClients.run("watching") }

    @Test("generated sequences of commands give the same results on Covey and on dockerd")
    func differential() async throws { try await DockerClients.run("differential") }

    @Test("bind mounts behave like local directories")
    func mounts() async throws { try await DockerClients.run("mounts") }

    @Test("Covey and dockerd give the same results for the less common options")
    func comparison() async throws { try await DockerClients.run("comparison") }

    @Test("docker-py's own tests pass")
    func dockerPy() async throws { try await DockerClients.run("docker_py") }

    @Test("a tenant's first build creates its builder, within its quota", .host(networking: false))
    func firstBuild() async throws {
        let host = try await TestHost.current()
        let context = "\(host.folder)/context"
        try await runScript(
            #"mkdir "$1"; cp /bin/busybox "$1/sh"; printf 'FROM scratch\nCOPY sh /bin/\nRUN echo echo built >/x' >"$1/Dockerfile""#,
            context)
        try await host.succeed("kernel", "share", host.succeed("kernel", "ls", "-q").lines[0])
        try await host.succeed("tenant", "create", "team")
        try await host.succeed("quota", "set", "team", "--memory", "1G")
        let build = ["build", "--tenant", "team", "-t", "app", context]
        let refused = try await host.run(build, limit: .seconds(900))
        #expect(refused.code == 7 && refused.error.contains("Creating the builder's image"), "\(refused)")
        try await host.succeed("quota", "set", "team", "--memory", "4G")
        let built = try await host.run(build, limit: .seconds(900))
        #expect(built.lines == ["app:latest"], "\(built)")
        #expect(try await host.succeed("run", "--rm", "--tenant", "team", "app", "sh", "/x").lines == ["built"])
        #expect(try await host.succeed("ps", "-aq").lines == [])
        try await host.succeed("rm", "-f", "--tenant", "team", "covey-builder")
    }
}

/// Runs a Python module of the directory `Docker` against a new daemon, whose mirror of Docker Hub is on loopback.
enum DockerClients {
    private static let scripts = "\(Programs.checkout)/Tests/CoveyMachineTests/Docker"

    /// The directory that has their `bin` and `libexec`.
    static func prefix() async throws -> String {
        let packages = ["docker-cli", "docker-compose", "docker-buildx"]
        return try await RunCache.persistent("docker-clients", recipe: "\(packages)") {
            try await SoftwareScope.build(["\(Programs.checkout)/scripts/debian13", "fetch", $0] + packages)
        } + "/root/usr"
    }

    static func run(_ module: String, isLong: Bool = true, settings: String = "", variables: [String] = []) async throws
    {
        let clients = try await prefix()
        let (fixtures, software) = isLong ? try await (fixtures(), SoftwareScope.root()) : ("", "")
        try await TestNetwork.with { network in
            let registry = try await TestRegistry(in: network)
            defer { withExtendedLifetime(registry) {} }
            if isLong { try await runScript(#"cp -a "$1/../storage" "$2/""#, software, registry.folder) }
            try await SoftwareScope.build(network.enterHost + ["\(scripts)/publish.sh", registry.host])
            let configuration = "socket:\n  group: users\nregistry:\n  mirrors: docker.io=http://\(registry.host)\n"
            try await TestHost.with(configuration: configuration + settings, in: network, kernel: true) { host in
                if isLong {
                    try await host.succeed(
                        "image", "register", "covey-builder", "\(fixtures)/builder", "--init", "none",
                        limit: .seconds(600))
                }
                try await runScript(
                    #"mkdir "$1/docker"; ln -s "$2/libexec/docker/cli-plugins" "$1/docker/""#, host.folder, clients)
                let environment = [
                    "-i", "PATH=\(host.programs.folder):\(clients)/bin:/usr/sbin:/usr/bin", "HOME=\(host.folder)",
                    "COVEY_HOST=\(host.socket)",
                    "DOCKER_HOST=unix://\(host.root)/covey-docker.sock", "DOCKER_CONFIG=\(host.folder)/docker",
                    "REGISTRY=\(registry.host)",
                    "FIXTURES=\(fixtures)", "PYTHONPATH=\(scripts)", "PYTHONDONTWRITEBYTECODE=1",
                ]
                let python = isLong ? "\(fixtures)/venv/bin/python" : "python3"
                let profile = Programs.profileVariable.map { [$0] } ?? []
                let choices = ["COVEY_SEED", "COVEY_SEQUENCES"].compactMap { (name: String) in
                    getenv(name).map { "\(name)=\(String(cString: $0))" }
                }
                let unittest = [python, "-m", "unittest", "-v", module]
                let words: [String] =
                    environment + variables + choices + profile + network.enterHost + unittest
                try await untilFirst {
                    let outcome = try await runProgram("env", words, limit: .seconds(1750))
                    print(outcome.text)
                    #expect(outcome.code == 0, "\(outcome.error)")
                } or: {
                    try await replaceDaemonOnRequest(host)
                }
            }
        }
    }

    /// The other half of `kill_daemon` in support.py.
    private static func replaceDaemonOnRequest(_ host: TestHost) async throws {
        let request = "\(host.folder)/kill-daemon"
        while true {
            try await Task.sleep(for: .milliseconds(500))
            guard fileExists(request) else { continue }
            try await host.killDaemon()
            try await host.start(under: readText(request).split(separator: "\n").map(String.init))
            try removeFile(request)
        }
    }

    static func fixtures() async throws -> String {
        try await RunCache.persistent("docker-fixtures", recipe: readText("\(scripts)/fixtures.sh")) {
            try await SoftwareScope.build(["\(scripts)/fixtures.sh", $0])
        }
    }
}
