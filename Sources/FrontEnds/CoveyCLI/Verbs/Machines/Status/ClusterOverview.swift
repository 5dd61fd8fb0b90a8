internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// What `covey top` shows above the VMs: the nodes and the tasks, as far as the caller may read them.
struct ClusterOverview: Sendable {
    private var nodes: [Node] = []
    private var histories: [NodeID: [UsageSample]] = [:]
    private var tasks: TaskCounts?

    /// Nothing.
    init() {}

    init(_ client: CoveyClient) async {
        async let counts = try? client.tasks.count()
        if client.isClusterWide { nodes = (try? await client.nodes.list()) ?? [] }
        histories = await withTaskGroup(of: (NodeID, [UsageSample]?).self) { [nodes] group in
            for node in nodes where node.isReady {
                group.addTask {
                    let samples = try? await withDeadline(.seconds(2), "reading a node's usage") {
                        try await client.nodes.history(ofNode: node.metadata.name)
                    }
                    return (node.metadata.id, samples)
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
        tasks = await counts
    }

    /// Empty, or sections that each end with a blank line.
    func text(since before: ClusterOverview) -> String {
        var table = Table("NODE", "STATE", "VMS", "CPU", "MEMORY", "CPU, LAST HOUR")
        table.rows = nodes.map { node in
            let samples = histories[node.metadata.id] ?? []
            let busy = (before.histories[node.metadata.id]?.last ?? samples.dropLast().last).flatMap {
                samples.last?.cpus(since: $0)
            }
            let cpus = Double(max(node.status.cpus, 1))
            return [
                node.metadata.name, node.stateText, "\(node.status.machines ?? 0)",
                busy.map { "\(Int(min($0 / cpus, 1) * 100))% of \(node.status.cpus)" } ?? "-",
                samples.last.map {
                    "\(ByteCount(Int64(clamping: $0.memoryBytes)).rounded) of \(node.status.memory.rounded)"
                } ?? "-",
                Self.sparkline(samples, cpus: cpus),
            ]
        }
        return (nodes.isEmpty ? "" : table.text + "\n")
            + (tasks.map { "Tasks: \($0.running) running, \($0.queued) queued\n\n" } ?? "")
    }

    /// One bar for each five samples.
    static func sparkline(_ samples: [UsageSample], cpus: Double) -> String {
        let bars = Array("▁▂▃▄▅▆▇█")
        let line = stride(from: 0, to: samples.count - 1, by: 5).map { start in
            let busy = samples[min(start + 5, samples.count - 1)].cpus(since: samples[start]) ?? 0
            return bars[Int(min(busy / cpus, 0.99) * Double(bars.count))]
        }
        return line.isEmpty ? "-" : String(line)
    }
}
