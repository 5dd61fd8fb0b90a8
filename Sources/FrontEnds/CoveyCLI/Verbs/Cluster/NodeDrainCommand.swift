internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey node drain`.
struct NodeDrainCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "drain", abstract: "Cordon a node, and move its VMs and data to other nodes.",
        discussion: """
            VMs of all tenants move one at a time, by their placement rules. Volumes, snapshots, and the last copies \
            of images and kernels follow, and replicas are made again elsewhere. What cannot move stays as it is and \
            is listed, and the exit code is 4. `covey node uncordon` lets the node take VMs again.

            Example: covey node drain berlin-3
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The node.")
    var node: String

    func perform() async throws -> Int32 {
        let steps = try await global.connect { client in
            let steps = try await client.nodes.drain(node) { [quiet = global.quiet] step in
                guard !quiet, !step.moved, step.error == nil, let target = step.node else { return }
                Standard.error("covey: moving \(step.kind.map { "\($0) " } ?? "")\(step.vm) to node \(target)\n")
            }
            try await reportTrash(client)
            return steps
        }
        let columns: [Column<DrainStep>] = [
            Column("NAME") { $0.vm },
            Column("KIND") { $0.kind ?? DataKind.vm.rawValue },
            Column("TENANT") { $0.tenant },
            Column("RESULT") { $0.error?.message ?? "moved to \($0.node ?? "")" },
        ]
        try global.printed.list(steps, columns) { $0.vm }
        let left = steps.compactMap(\.error)
        guard left.isEmpty else {
            let remedies = Set(left.map(\.remedy))
            throw CoveyError(
                .conflict, "\(left.count) of \(steps.count) resources did not move off node \(node)",
                remedy: (remedies.count == 1 ? left.first?.remedy : nil)
                    ?? "resolve what is listed, or delete it, and repeat the command; -o yaml has a remedy for each")
        }
        return 0
    }

    /// The trash does not move, and may have the only copy of some data.
    private func reportTrash(_ client: CoveyClient) async throws {
        let entries: [Leak]
        do { entries = try await client.trash.list(on: node).entries } catch let error as CoveyError
            where error.code == .denied
        { return }
        global.show(
            notes: entries.filter { !$0.redundant }.map {
                "\($0.resource ?? $0.kind) stays in the trash of node \(node): covey trash restore \($0.id)"
            })
    }
}
