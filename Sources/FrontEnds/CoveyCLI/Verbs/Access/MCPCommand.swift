internal import ArgumentParser
internal import CoveyClient
internal import CoveyMCP
internal import CoveyModel
internal import CoveySystem
internal import Glibc

struct MCPCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "mcp", abstract: "Serve sandboxes to an MCP client, on standard input and output.",
        discussion: """
            The client can use only the VMs that it creates, and they are deleted when it disconnects. They have no network \
            unless --egress or --network is given.

            Example: covey mcp --egress example.com:443
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Image of the sandboxes.")
    var image = BuiltInImage.dev.rawValue

    @Option(help: "CPUs of each sandbox (default: the daemon's).")
    var cpus: Int?

    @Option(help: "Memory of each sandbox (default: 512M).")
    var memory: ByteCount?

    @Option(help: "Outbound access: open, or a list of rules.")
    var egress: EgressPolicy?

    @Option(help: "Network to join, whose other VMs the sandboxes can reach by name.")
    var network: String?

    @Option(help: "Maximum number of sandboxes at a time.")
    var max = 8

    @Option(help: "Time after which the sandboxes are deleted if this command is killed (default: 5m).")
    var ttl: DurationArgument?

    @OptionGroup var secrets: SecretOptions

    func perform(with client: CoveyClient) async throws {
        let settings = try settings()
        let (streams, signals) = (try StandardStreams(), SignalStream([SIGINT, SIGTERM, SIGHUP]))
        defer { signals.stop() }
        let (pool, turn) = (BlockingPool("covey-mcp"), Guarded(()))
        let server = MCPServer(client, settings) { bytes in
            try await pool.run { try turn.use { _ in try writeEverything(STDOUT_FILENO, bytes) } }
        }
        try await untilFirst {
            try await server.run(read: streams.read)
        } or: {
            for await _ in signals.signals { return }
        }
    }

    /// On `default` a policy covers other VMs too, so it gets a rule for them unless it names some itself.
    var policy: EgressPolicy {
        let given: EgressPolicy = egress ?? .closed
        guard network == "default", !given.rules.contains(where: \.namesVMs) else { return given }
        switch given {
        case .open, .except: return given
        case .closed, .only: return .only(given.rules + [EgressRule(target: .domain("vm"))])
        }
    }

    private func settings() throws -> SandboxSettings {
        guard max >= 1 else { throw ValidationError("--max must be at least 1") }
        let lease = ttl?.duration ?? .seconds(300)
        try MachineLife.check(lease, "--ttl")
        var machine = MachineRequest.sandbox(image: image, cpus: cpus, memory: memory)
        machine.networks = network.map { [NetworkAttachment(network: $0)] } ?? (policy == .closed ? [] : nil)
        if machine.networks != [] { machine.egress = policy }
        machine.runtimeOptions.isolated = network == nil
        machine.runtimeOptions.secrets = try secrets.uses()
        return SandboxSettings(machine: machine, most: max, lease: lease)
    }
}
