internal import CoveyModel
internal import CoveyScheduler
internal import CoveyStore
internal import CoveySystem

/// Requests migrations: of one VM, or of all VMs of a node.
struct Migrations {
    /// How long a drain waits for one VM.
    private static let limit = Duration.seconds(6 * 3600)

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
        guard context.peers != nil else {
            throw CoveyError(.conflict, "this host is not in a cluster", remedy: "see covey cluster init --help")
        }
        try await repositories.nodes.require(.migration)
        try machine.checkMovable()
        try await repositories.moves.volumes(of: machine)
        let (node, isSilent) = (
            try await repositories.nodes.get(source), try await !context.silent(among: [source]).isEmpty
        )
        guard !isSilent, node.status.address != nil else {
            throw CoveyError(
                .unavailable, "vm \(name) cannot move: node \(node.metadata.name) is silent or has not joined",
                remedy: "see covey cluster status", retryable: false)
        }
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

    /// One VM at a time, so that each decision sees where the others have gone.
    func drain(_ node: Node, report: (DrainStep) async throws -> Void) async throws {
        try await repositories.nodes.update(node.metadata.id) { $0.spec.cordoned = true }
        for listed in try await repositories.machines.list(node: node.metadata.id).items {
            guard let machine = try await ifFound({ try await repositories.machines.get(listed.metadata.id) }),
                machine.status.node == node.metadata.id, !machine.spec.deleting
            else { continue }
            var step = DrainStep(vm: machine.metadata.name, tenant: machine.metadata.tenant)
            do {
                let asked = try await request(machine, to: nil, mode: .auto, requestID: nil)
                step.node = asked.node
                try await report(step)
                if let operation = asked.operation { try await finish(operation) }
                step.moved = true
            } catch let error as CoveyError { step.error = error }
            try await report(step)
        }
    }

    private func finish(_ operation: Operation) async throws {
        try await withDeadline(Self.limit, "the migration") { [operations = repositories.operations] in
            for try await _ in operations.watch(operation.metadata) {
                let status = try await operations.get(operation.metadata.id).status
                if status.state == .succeeded { return }
                if status.state.isFinal { throw status.error ?? CoveyError(.cancelled, "the migration was cancelled") }
            }
            throw CoveyError(.unavailable, "the watch of the migration ended")
        }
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
