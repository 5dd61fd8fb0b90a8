internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// `covey cluster`.
struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Make several hosts one cluster.",
        discussion: "Example: covey cluster init --advertise 10.0.0.1",
        subcommands: [
            ClusterInitCommand.self, ClusterJoinCommand.self, ClusterLeaveCommand.self, ClusterStatusCommand.self,
            ClusterTokenCommand.self, ClusterRotateCommand.self, ClusterHoldCommand.self, SystemBackupCommand.self,
            SystemRestoreCommand.self, ClusterSetAddressCommand.self, ClusterRebalanceCommand.self,
        ])
}

private let advertiseHelp = ArgumentHelp(
    "This host's address for the other nodes: IP[:PORT]. It uses four TCP ports, by default 7443 to 7446.")

/// `covey cluster init`.
private struct ClusterInitCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "init", abstract: "Make this host the first node of a cluster, and print a join command.",
        discussion: """
            The daemon restarts and moves its state to etcd; VMs keep running. With -q, only the join token is \
            printed. The token admits two nodes within an hour; `covey cluster token create` makes others.

            Example: covey cluster init --advertise 10.0.0.1
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: advertiseHelp)
    var advertise: String

    func perform() async throws -> Int32 {
        try await global.connect { try await $0.cluster.initialize(advertise: advertise) }
        _ = try await MembershipWait(global: global).until(.member)
        return try await NewToken.create(ttl: nil, uses: 2, global)
    }
}

/// `covey cluster join`.
private struct ClusterJoinCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "join", abstract: "Add this host to a cluster.",
        discussion: """
            The host must have no VMs, volumes or snapshots. Its images, kernels and networks are replaced by the \
            cluster's. The daemon restarts.

            Example: covey cluster join --advertise 10.0.0.2 --token TOKEN
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: advertiseHelp)
    var advertise: String

    @Option(parsing: .unconditional, help: "The join token, or - to read it from standard input.")
    var token: String

    @Option(help: "A voter to contact instead of those in the token: HOST[:PORT], by address or DNS name. Repeatable.")
    var peer: [String] = []

    func perform() async throws -> Int32 {
        let text = token == "-" ? try await BlockingPool("covey-token").run { readLine() ?? "" } : token
        try await global.connect { try await $0.cluster.join(advertise: advertise, token: text, peers: peer) }
        try await MembershipWait(global: global).until(.member).show(global)
        return 0
    }
}

/// `covey cluster leave`.
private struct ClusterLeaveCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "leave", abstract: "Remove this host from its cluster.",
        discussion: """
            The node must have no VMs, volumes or snapshots. The daemon restarts as an empty standalone host.

            Example: covey cluster leave
            """)

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        try await global.connect { try await $0.cluster.leave() }
        try await MembershipWait(global: global).until(.standalone).show(global)
        return 0
    }
}

/// `covey cluster rotate-ca`.
private struct ClusterRotateCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "rotate-ca", abstract: "Replace the cluster's CA and all certificates.",
        discussion: """
            Every node must be ready. Each daemon restarts three times and each etcd member twice; VMs keep \
            running. All join tokens are revoked. Run it after removing a voter that you do not trust.

            Example: covey cluster rotate-ca
            """)

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        try await global.connect { try await $0.cluster.rotateCA() }
        try await MembershipWait(global: global).untilRotated().show(global)
        return 0
    }
}

/// `covey cluster hold`.
private struct ClusterHoldCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "hold", abstract: "Suspend fencing and failover for a planned outage.",
        discussion: """
            For this time, HA VMs keep running when their node loses the store, and none fails over. Use it before \
            work on etcd or on the network between the nodes.

            Example: covey cluster hold 15m
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "How long, up to 24h. 0s ends a hold.")
    var duration: DurationArgument

    func perform() async throws -> Int32 {
        try await global.connect { client in
            try await client.cluster.hold(for: duration.duration)
            return try await client.cluster.status()
        }.show(global)
        return 0
    }
}

/// `covey cluster status`.
private struct ClusterStatusCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show the cluster's nodes, their roles, and its problems.",
        discussion: "Example: covey cluster status")

    @OptionGroup var global: GlobalOptions

    func perform() async throws -> Int32 {
        try await global.connect { try await $0.cluster.status() }.show(global)
        return 0
    }
}

extension ClusterStatus {
    fileprivate func show(_ global: GlobalOptions) throws {
        guard global.printed.format == .table else {
            return try global.printed.object(self, name: id ?? state.rawValue)
        }
        guard let id, state == .member else {
            return Standard.output(
                state == .standalone ? "this host is not in a cluster\n" : "the daemon is restarting\n")
        }
        let columns: [Column<Node>] = [
            Column("NAME") { $0.metadata.name },
            Column("ADDRESS") { $0.status.address?.description ?? "" },
            Column("ROLE") { node in
                let role = node.spec.voter ? "voter" : "worker"
                return node.spec.voter == node.status.voter ? role : "becoming \(role)"
            },
            Column("STATE") { $0.stateText },
            Column("VERSION") { $0.status.version },
        ]
        Standard.output("cluster \(id), on \(store ?? "its own etcd")\n")
        try global.printed.list(nodes, columns) { $0.metadata.name }
        for warning in warnings { Standard.output("warning: \(warning)\n") }
    }
}
