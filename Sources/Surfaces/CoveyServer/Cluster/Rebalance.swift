internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// Evens the nodes by live migration, one VM at a time.
struct Rebalance: Sendable {
    let context: ServiceContext
    private var repositories: Repositories { context.repositories }

    func run(dryRun: Bool, report: (DrainStep) async throws -> Void) async throws {
        try await context.requireMember(context.settings.node, toMove: "a VM")
        try await repositories.nodes.require(.liveMigration)
        try await repositories.restores.requireFinished()
        var tried: Set<MachineID> = []
        var planner = try await planner(besides: tried)
        while let move = planner.next() {
            tried.insert(move.machine)
            guard let machine = try await ifFound({ try await repositories.machines.get(move.machine) }) else {
                continue
            }
            var step = DrainStep(vm: machine.metadata.name, tenant: machine.metadata.tenant)
            step.source = try await repositories.nodes.name(of: move.source)
            step.node = try await repositories.nodes.name(of: move.target)
            try await report(step)
            if dryRun { continue }
            do {
                let migrations = Migrations(context: context)
                try await migrations.wait(
                    for: migrations.request(machine, to: move.target, mode: .live, requestID: nil))
                step.moved = true
            } catch let error as CoveyError { step.error = error }
            try await report(step)
            planner = try await self.planner(besides: tried)
        }
    }

    private func planner(besides tried: Set<MachineID>) async throws -> Rebalancer {
        let view = try await repositories.placements.view(from: context.settings.node)
        let snapshots = try await repositories.snapshots.list().items
        var candidates: [Demand] = []
        var standbys: [MachineID: NodeID] = [:]
        for machine in try await repositories.machines.list().items {
            let id = machine.metadata.id
            standbys[id] = machine.secondNode
            // A VM can be reverted only to a snapshot on its own node.
            let hasSnapshot = snapshots.contains {
                $0.spec.machine.machine == id && $0.status.node == machine.status.node
            }
            guard !tried.contains(id), !hasSnapshot, machine.movesUnnoticed else { continue }
            do {
                try machine.checkMovable()
                try await repositories.moves.volumes(of: machine)
                candidates.append(try await repositories.moves.demand(of: machine, in: view).demand)
            } catch let error as CoveyError where error.code == .conflict || error.code == .notFound { continue }
        }
        return Rebalancer(view, candidates: candidates, standbys: standbys)
    }
}

extension VirtualMachine {
    /// A published port would move to another host's address, and containers share volumes on their node.
    fileprivate var movesUnnoticed: Bool {
        obstacleToLiveMigration == nil && pendingMigration == nil && !isPinned && spec.ports.isEmpty
            && (spec.kernelSharing == nil || spec.volumes.isEmpty) && spec.service?.departure == nil
            && [nil, .mostAvailable, .roundRobin].contains(spec.placement?.strategy)
    }
}
