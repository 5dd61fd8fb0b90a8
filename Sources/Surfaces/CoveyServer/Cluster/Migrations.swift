internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// Requests the migration of a VM.
struct Migrations {
    struct Requested {
        let machine: VirtualMachine
        let operation: Operation?
        /// The target's name.
        let node: String
        let mode: MigrationMode
        /// Why `auto` did not choose `live` for a running VM.
        let notLive: String?
    }

    let context: ServiceContext
    private var repositories: Repositories { context.repositories }

    /// Chooses the target and the mode, and stores the request.
    func request(
        _ machine: VirtualMachine, to named: NodeID?, mode: MigrationMode, requestID: String?
    ) async throws -> Requested {
        let (name, source) = (machine.metadata.name, try machine.boundNode())
        try await context.requireMember(source, toMove: "vm \(name)")
        try await repositories.nodes.require(.migration)
        try await repositories.restores.requireFinished()
        try machine.checkMovable()
        try await repositories.moves.volumes(of: machine)
        let target = try await repositories.target(for: machine, among: named, from: context.settings.node)
        let (mode, notLive) = try await resolve(mode, for: machine)
        let request = MigrationRequest(machine.metadata.id, to: target, mode: mode)
        let changed = try await repositories.machines.updateSpec(
            machine.metadata.id, requestID: requestID, kind: .migrateMachine
        ) { spec in
            guard spec.migration == machine.spec.migration, machine.pendingMigration == nil else {
                throw CoveyError(.conflict, "vm \(name) is already being migrated", remedy: "see covey operation ls")
            }
            spec.migration = request
        }
        return Requested(
            machine: changed.machine, operation: changed.operation, node: try await repositories.nodes.name(of: target),
            mode: mode, notLive: notLive)
    }

    private func resolve(_ mode: MigrationMode, for machine: VirtualMachine) async throws -> (MigrationMode, String?) {
        guard mode == .auto || mode == .live else { return (mode, nil) }
        var obstacle = machine.obstacleToLiveMigration
        do { try await repositories.nodes.require(.liveMigration) } catch let error as CoveyError
            where error.code == .unsupported
        { obstacle = obstacle ?? error.message }
        guard let obstacle else { return (.live, nil) }
        guard mode == .auto else {
            throw CoveyError(
                .conflict, "vm \(machine.metadata.name) cannot move live: \(obstacle)", remedy: "omit --mode",
                resource: ResourceReference("vm", machine.metadata.name), retryable: false)
        }
        return (
            machine.status.driver ?? .qemu == .qemu ? .suspend : .cold,
            machine.status.phase == .running ? obstacle : nil
        )
    }
}

extension Repositories {
    /// The node that the scheduler would move a VM to, without preemption. Errors: ``ErrorCode/exhausted``.
    func target(for machine: VirtualMachine, among only: NodeID?, from local: NodeID) async throws -> NodeID {
        let (demand, view) = try await moves.demand(of: machine, for: only, in: try await placements.view(from: local))
        var trial = Scheduler(view)
        if case .place(let node) = trial.schedule(demand) { return node }
        var verdicts = Scheduler(view).explain(demand)
        if let only { verdicts = zip(verdicts, view.members).filter { $1.node.metadata.id == only }.map(\.0) }
        throw CoveyError(
            .exhausted, "no other node can run vm \(machine.metadata.name) (\(verdicts.summary))",
            remedy: "see covey node ls", resource: ResourceReference("vm", machine.metadata.name))
    }
}
