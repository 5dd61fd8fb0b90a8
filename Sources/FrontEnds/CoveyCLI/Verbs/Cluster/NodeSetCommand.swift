internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey node set`.
struct NodeSetCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Change a node's labels, taints or overcommit policy.",
        discussion: """
            VMs that are on the node stay there and keep running. The labels rack and zone define the domains of \
            --spread and --colocate, and cost is the number that --strategy lowest-cost compares.

            Example: covey node set berlin-1 --label zone=a --taint gpu --overcommit cpu=4,memory=1
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: .shortAndLong, help: "Set a label: KEY=VALUE, or KEY- to remove one. Repeatable.")
    var label: [KeyChange] = []

    @Option(help: "Keep off VMs that lack --tolerate NAME. NAME- removes the taint. Repeatable.")
    var taint: [String] = []

    @Option(help: "How many times the host's resources may be reserved: cpu=N,memory=N,disk=N. none is unlimited.")
    var overcommit: String?

    @Argument(help: "The node.")
    var node: String

    func perform() async throws -> Int32 {
        var change = NodeChange()
        (change.labels, change.removedLabels) = try label.changes("--label")
        change.taints = taint.filter { !$0.hasSuffix("-") }
        change.removedTaints = taint.filter { $0.hasSuffix("-") }.map { String($0.dropLast()) }
        change.overcommit = overcommit
        return try await change.send(to: node, global)
    }
}

/// `covey node cordon`.
struct NodeCordonCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "cordon", abstract: "Stop placing new VMs on a node.",
        discussion: """
            Its VMs keep running, and can still be restarted and forked.

            Example: covey node cordon berlin-1
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The node.")
    var node: String

    func perform() async throws -> Int32 {
        var change = NodeChange()
        change.cordoned = true
        return try await change.send(to: node, global)
    }
}

/// `covey node uncordon`.
struct NodeUncordonCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "uncordon", abstract: "Allow new VMs on a node again.",
        discussion: "Example: covey node uncordon berlin-1")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The node.")
    var node: String

    func perform() async throws -> Int32 {
        var change = NodeChange()
        change.cordoned = false
        return try await change.send(to: node, global)
    }
}

extension NodeChange {
    fileprivate func send(to node: String, _ global: GlobalOptions) async throws -> Int32 {
        try await global.connect { client in
            let updated = try await client.nodes.update(node, self)
            try global.printed.mutated(updated, name: updated.metadata.name)
            return 0
        }
    }
}
