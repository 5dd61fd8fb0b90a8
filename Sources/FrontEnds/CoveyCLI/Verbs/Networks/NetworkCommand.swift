internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey network`.
struct NetworkCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "network", abstract: "Manage networks.", discussion: "Example: covey network ls",
        subcommands: [
            NetworkListCommand.self, NetworkCreateCommand.self, NetworkSetCommand.self, NetworkInspectCommand.self,
            NetworkRemoveCommand.self,
        ])
}

/// `covey network ls`.
private struct NetworkListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List networks.", discussion: "Example: covey network ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws -> Int32 {
        let columns: [Column<Network>] = [
            Column("NAME") { $0.metadata.name },
            Column("BLOCK") { $0.spec.block.description },
            Column("GATEWAY") { $0.spec.gateway.description },
            Column("IPV6") { $0.spec.block6?.description ?? "-" },
            Column("REACH") { ($0.spec.isolated ? "isolated" : "shared") + ($0.spec.reachesHost ? "+host" : "") },
            Column("EGRESS") { network in
                let text = network.spec.egress.description
                return text.count > 40 ? text.prefix(39) + "…" : text
            },
        ]
        try global.printed.list(try await client.networks.list(), columns) { $0.metadata.name }
        return 0
    }
}

/// `covey network create`.
struct NetworkCreateCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create a network.",
        discussion: """
            Each VM on the network gets an address from its subnet and a DNS name under .vm. Outbound traffic goes \
            through the host. Two networks can reach each other only if both are --shared.

            Example: covey network create web --block 10.90.0.0/24 --egress '*.debian.org:80,10.0.0.0/8:53/udp'
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "IPv4 subnet, /16 to /30 (default: a free one).")
    var block: AddressBlock?

    @Option(help: "IPv6 subnet: a /64 in fd00::/8, or auto.")
    var block6: IPv6Choice?

    @Option(help: "MTU in bytes (default: 1450).")
    var mtu: Int?

    @Flag(exclusivity: .exclusive, help: "Isolate the network, or allow traffic to and from other shared networks.")
    var reach: NetworkReach = .isolated

    @Flag(name: .customLong("host-access"), help: "Allow VMs to reach services on the host.")
    var hostAccess = false

    @Option(help: "Egress policy: open, closed or RULE,… (HOST[:PORT], *.DOMAIN, CIDR[:PORT][/udp]).")
    var egress: EgressPolicy?

    @Option(name: [.long, .customShort("l")], help: "Set a label, as KEY=VALUE. Repeatable.")
    var label: [KeyValue] = []

    @Argument(help: "The name.")
    var name: String

    func perform() async throws -> Int32 {
        let request = NetworkRequest(
            name: name, labels: label.map, block: block, block6: block6 ?? .none, mtu: mtu,
            isolated: reach == .isolated, reachesHost: hostAccess, egress: egress ?? .open)
        return try await global.connect { client in
            let network = try await client.networks.create(request)
            try global.printed.mutated(network, name: network.metadata.name)
            return 0
        }
    }
}

/// `covey network set`.
struct NetworkSetCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Update a network, even while it is in use.",
        discussion: """
            Subnets cannot be changed. A new MTU applies to each VM at its next start.

            Example: covey network set web --egress closed
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "MTU in bytes.")
    var mtu: Int?

    @Flag(exclusivity: .exclusive, help: "Isolate the network, or allow traffic to and from other shared networks.")
    var reach: NetworkReach?

    @Flag(
        name: .customLong("host-access"), inversion: .prefixedNo, help: "Allow VMs to reach services on the host.")
    var hostAccess: Bool?

    @Option(help: "Egress policy: open, closed or a comma-separated list of rules.")
    var egress: EgressPolicy?

    @Argument(help: "The network.")
    var network: String

    func validate() throws {
        if change.isEmpty {
            throw ValidationError("nothing to change: specify --egress, --isolated, --shared, --host-access or --mtu")
        }
    }

    var change: NetworkChange {
        var change = NetworkChange()
        change.mtu = mtu
        change.isolated = reach.map { $0 == .isolated }
        change.reachesHost = hostAccess
        change.egress = egress
        return change
    }

    func perform(with client: CoveyClient) async throws {
        let changed = try await client.networks.update(network, change)
        try global.printed.mutated(changed, name: changed.metadata.name)
    }
}

/// `covey network inspect`.
private struct NetworkInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of a network.",
        discussion: "Example: covey network inspect default")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The network.")
    var network: String

    func perform(with client: CoveyClient) async throws {
        let network = try await client.networks.get(network)
        try global.printed.object(network, name: network.metadata.name)
    }
}

/// `covey network rm`.
private struct NetworkRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete unused networks.",
        discussion: "Example: covey network rm web",
        aliases: ["delete"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The networks.")
    var networks: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(networks) { name in
            let network = try await client.networks.get(name)
            try await client.networks.delete(name)
            try global.printed.mutated(network, name: network.metadata.name)
        }
    }
}

/// Whether a network reaches others.
enum NetworkReach: String, EnumerableFlag, Sendable { case isolated, shared }
