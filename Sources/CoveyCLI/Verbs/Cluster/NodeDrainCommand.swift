internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey node drain`.
struct NodeDrainCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "drain", abstract: "Cordon a node, and migrate its VMs to other nodes.",
        discussion: """
            VMs of all tenants move one at a time, by their placement rules. Those that cannot move keep running and \
            are listed, and the exit code is 4. `covey node uncordon` lets the node take VMs again.

            Example: covey node drain berlin-3
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The node.")
    var node: String

    func perform() async throws -> Int32 {
        let steps = try await global.connect { client in
            try await client.drainNode(node) { [quiet = global.quiet] step in
                guard !quiet, !step.moved, step.error == nil, let target = step.node else { return }
                Standard.error("covey: moving \(step.vm) to node \(target)\n")
            }
        }
        let columns: [Column<DrainStep>] = [
            Column("VM") { $0.vm },
            Column("TENANT") { $0.tenant },
            Column("RESULT") { $0.error?.message ?? "moved to \($0.node ?? "")" },
        ]
        try global.printed.list(steps, columns) { $0.vm }
        let left = steps.count { !$0.moved }
        guard left == 0 else {
            throw CoveyError(
                .conflict, "\(left) of \(steps.count) VMs did not move off node \(node)",
                remedy: "move them with covey vm migrate VM --to NODE, or stop or delete them")
        }
        return 0
    }
}
