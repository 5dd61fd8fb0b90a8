import CoveyModel
import CoveySystem
import Testing

@Suite("Clients of sandboxes", .tags(.machine))
struct SandboxTests {
    @Test("the E2B SDK and an MCP client work, within their keys")
    func clients() async throws {
        let guards = ["keys", "ports", "tokens"].map { "guards.Guards.test_\($0)" }
        let agent = "agent.Agent.test_a_broken_fork_leaves_the_original_intact"
        try await SandboxClients.run(
            ["sdk.Sync", agent, "vault.Sandboxes.test_e2b"] + guards, images: [.dev], hasSites: true)
    }

    @Test("the SDK's asynchronous classes work, and sandboxes keep their limits through failures and a daemon restart")
    func variants() async throws { try await SandboxClients.run(["sdk.Async", "guards", "agent"], images: [.dev]) }
}

@Suite("Clients of sandboxes, at length", .tags(.machine), .serialized)
struct LongSandboxTests {
    @Test("the code interpreter has state and charts")
    func interpreter() async throws { try await SandboxClients.run(["interpreter"], images: [.dev, .jupyter]) }

    @Test("templates are built, cached and tagged through the SDK")
    func templates() async throws {
        try await SandboxClients.run(["templates"], images: [], variables: ["FIXTURES=\(DockerClients.fixtures())"])
    }

    @Test("stock clients use a secret that the VM never has")
    func secrets() async throws { try await SandboxClients.run(["vault"], images: [.dev], hasSites: true) }

    @Test("stock clients trust the same with a secret, whatever their image's settings")
    func trust() async throws { try await SandboxClients.runMatrix(["matrix.Images"]) }

    @Test("stock clients get a secret through a company's proxy, and over HTTP/2")
    func routes() async throws {
        try await SandboxClients.runMatrix(["matrix.Proxy"], proxy: "http://proxy.example:3128")
        try await SandboxClients.runMatrix(["matrix.Streams"])
    }

    @Test("the manual's sandbox with a secret prints what it shows")
    func manual() async throws { try await SandboxClients.run(["manual"], images: [.dev], hasSites: true) }

    @Test("dev-docker builds an image and runs a container")
    func engine() async throws { try await SandboxClients.run(["engine"], images: [.docker], hasSites: true) }

    @Test("256 open commands block no control call")
    func streams() async throws { try await SandboxClients.run(["streams"], images: [.dev]) }

    @Test("a new daemon that repeats a pause does not wait for the stopped guest")
    func killedWhilePausing() async throws {
        try await TestHost.with(kernel: true, networking: false, templates: false) { host in
            try await host.succeed("run", "-d", "--name", "a", "-m", "512M", "busybox", "sleep", "900")
            for delay in [150, 300, 450] {
                async let suspend = host.run("vm", "suspend", "a")
                try await Task.sleep(for: .milliseconds(delay))
                try await host.killDaemon()
                try await host.start()
                _ = try await suspend
                _ = try await host.run("vm", "suspend", "a")
                try await host.succeed("vm", "resume", "a")
                try await host.succeed("exec", "a", "true")
                #expect(try !readText(host.log).contains("did not finish"))
            }
        }
    }

    @Test("300 sandboxes leave nothing behind")
    func churn() async throws { try await SandboxClients.run(["churn"], images: [.dev]) }

    @Test("every node serves a sandbox")
    func nodes() async throws {
        try await LocalCluster.with(settings: ["COVEY_HTTP_LISTEN": "0.0.0.0:7480"]) { cluster in
            try await cluster.form()
            try await cluster.a.succeed("kernel", "import", cluster.programs.kernelPackage)
            let urls = cluster.hosts.map { "https://\($0.address):7480" }.joined(separator: " ")
            let words = SandboxClients.command(
                ["nodes"], cluster.programs, ["COVEY_HOST=unix:\(cluster.a.root)/covey.sock", "NODES=\(urls)"])
            let outcome = try await cluster.a.shell(words.map { "'\($0)'" }.joined(separator: " "))
            #expect(outcome.code == 0, "\(outcome.error)")
        }
    }
}

/// Runs Python modules of the directory `Sandboxes`.
enum SandboxClients {
    static func command(_ modules: [String], _ programs: Programs, _ environment: [String]) -> [String] {
        let profile: [String] = Programs.profileVariable.map { [$0] } ?? []
        return [
            "env", "-i", "PATH=\(programs.folder):/usr/bin:/usr/sbin",
            "PYTHONPATH=\(Programs.checkout)/Tests/CoveyMachineTests/Sandboxes",
        ] + profile + environment
            + ["\(Programs.checkout)/.build/sandboxes/bin/python", "-B", "-m", "unittest", "-v"] + modules
    }

    static func runMatrix(_ modules: [String], proxy: String? = nil) async throws {
        let directory = "\(Programs.checkout)/Tests/CoveyMachineTests/Sandboxes/clients"
        let recipe = try await runScript(#"cat "$1"/* | sha256sum"#, directory).text
        let fixtures = try await RunCache.persistent("https-clients", recipe: recipe) {
            try await SoftwareScope.build(["\(directory)/fixture.sh", $0])
        }
        try await run(modules, images: [], variables: ["FIXTURES=\(fixtures)"], hasSites: true, proxy: proxy)
    }

    /// The daemon has no route out.
    static func run(
        _ modules: [String], images: [BuiltInImage], variables: [String] = [], hasSites: Bool = false,
        proxy: String? = nil
    ) async throws {
        let root = try await root(with: images)
        try await TestNetwork.with { network in
            guard hasSites else { return try await runClients(network, configuration: "") }
            let names = ["api", "other", "private", "third", "wrong"].map { ("\($0).example", ["203.0.113.1"]) }
            try network.answer(Dictionary(uniqueKeysWithValues: names + [("proxy.example", ["203.0.113.2"])]))
            try await TestSites.with { sites in
                try await sites.serve(in: network.enterOutside) {
                    let guest = "guest:\n  ca: \(sites.ca)\n  proxy: \(proxy ?? "")\n"
                    let places = [
                        "SITES=\(parentFolder(sites.ca))", "OUTSIDE=\(network.enterOutside.joined(separator: " "))",
                        "PROXY=\(proxy ?? "")",
                    ]
                    try await runClients(
                        network, configuration: "network:\n  resolvers: 203.0.113.53\n\(guest)", places: places)
                }
            }
        }

        func runClients(_ network: TestNetwork, configuration: String, places: [String] = []) async throws {
            try await TestHost.with(configuration: configuration, in: network, start: false) { host in
                // The node has to resolve the proxy's name too.
                let hosts = "\(host.folder)/hosts"
                try writeFileAtomically(hosts, Array("203.0.113.2 proxy.example\n".utf8), mode: 0o644)
                let wrapper = ["unshare", "--mount", "sh", "-c", #"mount --bind "$0" /etc/hosts && exec "$@""#, hosts]
                try await host.start(copying: root, under: proxy == nil ? [] : wrapper)
                let environment =
                    variables + places + [
                        "COVEY_HOST=\(host.socket)", "HOME=\(host.folder)", "COVEY_TEST_REQUESTS=\(host.folder)",
                    ]
                try await untilFirst {
                    let outcome = try await runProgram(
                        "env", network.enterHost + command(modules, host.programs, environment), limit: .seconds(1500))
                    print(outcome.text)
                    #expect(outcome.code == 0, "\(outcome.error)")
                } or: {
                    try await restartOnRequest(host)
                }
            }
        }
    }

    /// A daemon's root with a kernel and the images, each built by its first `run`. It is kept until the code that builds
    /// or stores them changes.
    static func root(with images: [BuiltInImage]) async throws -> String {
        let digest = try await runScript(
            #"cd "$1/Sources"; shift; find "$@" -type f | sort | xargs cat | sha256sum"#, Programs.checkout,
            "Adapters/CoveyArtifacts", "Adapters/CoveySQLiteStore", "Base/CoveyModel/Images",
            "Behaviour/CoveyNode/Images", "Contracts/CoveyRepositories/Core", "Contracts/CoveyRepositories/Images"
        ).text
        let kernel = try await Programs.shared().kernelName
        return try await RunCache.persistent("sandbox-root", recipe: "\(images) \(kernel) \(digest)") { directory in
            try await TestHost.with(kernel: true, networking: false, templates: false) { builder in
                for image in images {
                    try await builder.succeed("run", "--rm", image.rawValue, "tmux", "-V", limit: .seconds(1200))
                }
                try await builder.saveRoot(to: directory)
            }
        }
    }

    private static func restartOnRequest(_ host: TestHost) async throws {
        try await eventually("a restart is requested", within: .seconds(1600)) { fileExists("\(host.folder)/restart") }
        try await host.killDaemon()
        try await host.start()
        try writeFileAtomically("\(host.folder)/pid", Array("\(host.daemon ?? 0)".utf8))
        try removeFile("\(host.folder)/restart")
        try await waitForCancellation()
    }
}
