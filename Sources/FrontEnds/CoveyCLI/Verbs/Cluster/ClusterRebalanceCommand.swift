internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey cluster rebalance`.
struct ClusterRebalanceCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rebalance", abstract: "Even the load of the nodes by live migration.",
        discussion: """
            VMs move one at a time, within their placement rules, and never in a way that costs a VM its failover. \
            Those that cannot move live, publish a host port or have snapshots stay.

            Example: covey cluster rebalance --dry-run
            """)

    @OptionGroup var global: GlobalOptions
    @Flag(name: .customLong("dry-run"), help: "List the moves without making them.") var dryRun = false

    func perform(with client: CoveyClient) async throws {
        let steps = try await client.nodes.rebalance(dryRun: dryRun) { [quiet = global.quiet] step in
            if !quiet { Standard.error("covey: moving \(step.vm) to node \(step.node ?? "")\n") }
        }
        let columns: [Column<DrainStep>] = [
            Column("NAME") { $0.vm },
            Column("TENANT") { $0.tenant },
            Column("FROM") { $0.source ?? "-" },
            Column("TO") { $0.node ?? "-" },
            Column("RESULT") { $0.error?.message ?? ($0.moved ? "moved" : "would move") },
        ]
        try global.printed.list(steps, columns) { $0.vm }
        if steps.isEmpty, !global.quiet { Standard.error("covey: no live migration would make the nodes more even\n") }
        let failed = steps.count { $0.error != nil }
        guard failed > 0 else { return }
        throw CoveyError(
            .conflict, "\(failed) of \(steps.count) VMs did not move", remedy: "they run where they were; try again")
    }
}
