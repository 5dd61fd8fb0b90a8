internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey node`.
struct NodeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "node", abstract: "Inspect nodes, and control which VMs they get.",
        discussion: "Example: covey node ls",
        subcommands: [
            NodeListCommand.self, NodeInspectCommand.self, NodeSetCommand.self, NodeCordonCommand.self,
            NodeUncordonCommand.self, NodeDrainCommand.self, NodeRemoveCommand.self,
        ])
}

/// `covey node ls`.
private struct NodeListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List nodes.",
        discussion: """
            A node is ready if its daemon has sent a recent heartbeat. RESERVED shows what its VMs hold, and its limits.

            Example: covey node ls
            """, aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let columns: [Column<Node>] = [
            Column("NAME") { $0.metadata.name },
            Column("STATE") { $0.stateText },
            Column("CPUS") { String($0.status.cpus) },
            Column("MEMORY") { $0.status.memory.rounded },
            Column("INSTANCE") { "\($0.status.instance)" },
            Column("VERSION") { $0.status.version },
            Column("VMS") { $0.status.machines.map { String($0) } ?? "" },
            Column("RESERVED") { $0.reservedText },
        ]
        try global.printed.list(try await client.nodes.list(), columns) { $0.metadata.name }
    }
}

/// `covey node inspect`.
private struct NodeInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of a node.",
        discussion: "Example: covey node inspect berlin-1")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The node.")
    var node: String

    func perform(with client: CoveyClient) async throws {
        let nodes = try await client.nodes.list()
        guard let found = nodes.first(where: { $0.metadata.name == node || "\($0.metadata.id)" == node }) else {
            throw CoveyError.notFound("node", node, remedy: "covey node ls lists them")
        }
        try global.printed.object(found, name: found.metadata.name)
    }
}

/// `covey node rm`.
private struct NodeRemoveCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Remove another node from the cluster.",
        discussion: """
            The node must have no VM, volume, snapshot or replica, and not the last copy of an image or kernel: see \
            `covey node drain`. What a silent node has counts as gone once its deletion has been requested. If the \
            node's daemon runs or comes back, it restarts as a standalone host.

            Example: covey node rm berlin-3
            """, aliases: ["remove"])

    @OptionGroup var global: GlobalOptions

    @Flag(
        help: """
            Confirm that the host is off: its HA VMs fail over at once, and its other VMs, volumes and snapshots are \
            deleted. What is lost is listed. If the host is running, a VM may run twice. For a drained node that \
            sends heartbeats, it gives up what its trash holds.
            """)
    var force = false

    @Argument(help: "The node.")
    var node: String

    func perform() async throws -> Int32 {
        struct Removed: Encodable {
            let name: String
            let lost: [String]
            let lostIsUnknown: Bool
        }
        let lost = try await global.connect { try await $0.cluster.removeNode(node, force: force) }
        for item in lost ?? [] { Standard.error("covey: lost with node \(node): \(item)\n") }
        if lost == nil {
            Standard.error("covey: node \(node) is removed, but the list of what was lost with it did not arrive\n")
        }
        try global.printed.mutated(Removed(name: node, lost: lost ?? [], lostIsUnknown: lost == nil), name: node)
        return 0
    }
}

extension Node {
    /// `3/16 CPUs, 768M/24G`; a limit is left out if there is none.
    fileprivate var reservedText: String {
        guard let reserved = status.reserved else { return "" }
        let cpus = spec.overcommit?.cpu == nil ? "" : "/\(capacity.cpus)"
        let memory = spec.overcommit?.memory == nil ? "" : "/\(capacity.memory.rounded)"
        return "\(reserved.cpus)\(cpus) CPUs, \(reserved.memory.rounded)\(memory)"
    }

    var stateText: String { (isReady ? "ready" : "silent") + (spec.cordoned ? ",cordoned" : "") }
}
