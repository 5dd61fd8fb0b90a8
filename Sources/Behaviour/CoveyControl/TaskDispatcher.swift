internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler
internal import CoveyTelemetry
internal import Logging

/// Gives queued tasks a VM while there is room. The tenant with the fewest running tasks goes first.
struct TaskDispatcher {
    /// How many tasks of each tenant's queue are considered. One that fits passes those before it that do not.
    static let window = 32

    let repositories: Repositories
    let node: NodeID
    let index: PlacementIndex?
    let logger: Logger

    private struct OutdatedIndex: Error {}

    /// Returns whether tasks remain queued.
    func dispatch() async throws -> Bool {
        var heads = try await repositories.taskQueue.heads(limit: Self.window)
        guard !heads.isEmpty else { return false }
        if let index, let snapshot = try await index.snapshot() {
            var confirmed: Set<NodeID> = []
            do {
                try await dispatch(heads, in: snapshot.view.limitedForTasks) { target in
                    guard confirmed.insert(target).inserted else { return }
                    guard try await index.confirms(target, of: snapshot) else { throw OutdatedIndex() }
                }
                return true
            } catch is OutdatedIndex {
                heads = try await repositories.taskQueue.heads(limit: Self.window)
            }
        }
        try await dispatch(heads, in: try await repositories.placements.view(from: node).limitedForTasks) { _ in }
        return true
    }

    /// - Parameter confirm: Called before a node gets a task.
    private func dispatch(_ queued: [TaskQueue.Head], in view: ClusterView, confirm: (NodeID) async throws -> Void)
        async throws
    {
        var heads = queued
        var scheduler = Scheduler(view)
        // VMs that wait for a node keep their claim to it.
        for machine in try await repositories.placements.queue().items where machine.spec.wanted != .stopped {
            do { _ = scheduler.schedule(try await repositories.placements.demand(of: machine, in: view)) } catch let
                error
                as CoveyError where ![.unavailable, .outcomeUnknown].contains(error.code)
            {
                // The placement controller reports it.
            }
        }
        var holds: [Need: Hold] = [:]
        while let index = next(of: heads) {
            let task = heads[index].tasks.removeFirst()
            let need = Need(tenant: task.metadata.tenant, machine: task.spec.machine)
            if holds[need] == nil { holds[need] = try await launch(task, &scheduler, view, confirm) }
            if let hold = holds[need] {
                _ = try await ifFound {
                    try await repositories.taskQueue.hold(
                        task, reason: hold.reason, hold.message, isFinal: hold.isFinal)
                }
                if hold.isFinal || hold.reason == Hold.blocked { holds[need] = nil }
                continue
            }
            heads[index].running += 1
            if task.status.attempts.isEmpty {
                Instrument.taskWait.observe(repositories.now().since(task.metadata.createdAt))
            }
            // The rest of its queue has not been read, and must not lose its turn to the other tenants.
            if heads[index].tasks.isEmpty { break }
        }
    }

    /// Tasks with the same need share the fate of the first in a pass.
    private struct Need: Hashable {
        let tenant: String
        let machine: MachineSpec
    }

    private struct Hold {
        static let blocked = "Blocked"

        var reason: String
        var message: String
        var isFinal = false
    }

    private func next(of heads: [TaskQueue.Head]) -> Int? {
        heads.indices.compactMap { index in
            heads[index].tasks.first.map { (heads[index].running, $0.metadata.createdAt, index) }
        }.min { $0 < $1 }?.2
    }

    /// Nil if the task has got its VM.
    private func launch(
        _ task: BatchTask, _ scheduler: inout Scheduler, _ view: ClusterView, _ confirm: (NodeID) async throws -> Void
    ) async throws -> Hold? {
        do {
            let demand = try await repositories.placements.demand(of: task.plannedMachine, in: view)
            var after = scheduler
            switch after.schedule(demand) {
            case .place(let target):
                try await confirm(target)
                try await repositories.taskQueue.launch(task, on: target)
            case .preempt: try await repositories.taskQueue.launch(task, on: nil)
            case .wait:
                return Hold(
                    reason: Placements.noCapacity, message: "no node can run it (\(scheduler.explain(demand).summary))")
            }
            scheduler = after
            return nil
        } catch let error as CoveyError where ![.unavailable, .outcomeUnknown].contains(error.code) {
            logger.debug("cannot start a task", metadata: ["task": "\(task.metadata.id)", "error": "\(error)"])
            if error.code == .exhausted, error.resource?.kind == "tenant" {
                return Hold(reason: "Quota", message: error.message)
            }
            let isFinal = ![.exhausted, .conflict, .deadline].contains(error.code)
            return Hold(reason: isFinal ? "CannotStart" : Hold.blocked, message: error.message, isFinal: isFinal)
        }
    }
}
