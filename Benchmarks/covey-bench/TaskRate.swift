internal import CoveyControl
internal import CoveyModel
internal import CoveyNode
internal import CoveyRepositories
internal import CoveySQLiteStore
internal import CoveySystem
internal import CoveyTesting
internal import Foundation
internal import Logging

/// The task controller and a node agent on a simulated host with 32 CPUs, over SQLite.
struct TaskRate {
    private static let measured = 500

    let folder: String
    let queued: Int
    /// Whether the node agent runs. Without it, each VM is removed with a result as soon as it is stored.
    let hasAgent: Bool

    /// Tasks per second (`rate`), from the controller's start until the 500th has succeeded.
    func run() async throws -> [String: [Double]] {
        let store = try await SQLiteStore.open("\(folder)/store.sqlite")
        let now: @Sendable () -> Timestamp = { Timestamp(milliseconds: Int64(Date().timeIntervalSince1970 * 1000)) }
        let ids = IdentifierSource(time: now)
        let (repositories, node) = (try await Repositories.open(store, ids: ids, now: now), ids.next(Node.self))
        try await repositories.nodes.register(.simulated("n", id: node, cpus: 32, memory: .gibibytes(64)))
        var spec = TaskSpec(
            program: Program(arguments: ["exit", "0"]), machine: MachineSpec(image: "busybox", ready: .agent))
        (spec.machine.imageID, spec.machine.kernelID) = try await SimulatedNode.artifacts(repositories, node)
        var last: Metadata<BatchTask>?
        for number in 1...queued {
            let task = try await repositories.tasks.create(
                .standard, name: "t\(number)", spec: spec, requestID: "t\(number)")
            if number == Self.measured { last = task.metadata }
        }
        guard let last else { throw CoveyError(.invalid, "queue at least \(Self.measured) tasks") }
        let agent = try SimulatedNode.agent(folder, repositories, node, now)
        let index = PlacementIndex(repositories, node: node)
        let controller = TaskController(
            repositories, node: node, index: index, now: now, logger: Logger(label: "bench"))
        let loops = [
            Task { try await hasAgent ? agent.run() : finishAtOnce(on: node, repositories) },
            Task { try await index.run() }, Task { try await controller.run() },
        ]
        let taken = try await seconds {
            try await withDeadline(.seconds(300), "running the tasks") {
                for try await _ in repositories.tasks.watch(last)
                where try await repositories.tasks.get(last.id).status.phase == .succeeded { return }
            }
        }
        for loop in loops { loop.cancel() }
        for loop in loops { _ = await loop.result }
        try await store.close()
        return ["rate": [Double(Self.measured) / taken]]
    }

    private func finishAtOnce(on node: NodeID, _ repositories: Repositories) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for try await change in repositories.machines.watch(node: node) {
                let machines: [VirtualMachine] =
                    switch change {
                    case .listed(let listing): listing.items
                    case .updated(let machine): [machine]
                    case .removed, .setAside: []
                    }
                for machine in machines {
                    group.addTask {
                        try await repositories.machines.remove(machine.metadata.id, result: AttemptResult(.succeeded))
                    }
                }
            }
        }
    }
}
