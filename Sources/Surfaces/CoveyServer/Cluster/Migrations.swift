internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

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
        let sharesVolumes = machine.spec.kernelSharing != nil
        if !sharesVolumes { try await repositories.moves.volumes(of: machine) }
        let target = try await target(for: machine, named: named)
        let (mode, notLive) = try await resolve(mode, for: machine)
        if machine.status.driver == .firecracker, mode == .suspend || machine.status.suspended != nil {
            // An older node would take the saved memory for damaged.
            try await repositories.nodes.require(.driverChoice)
        }
        if sharesVolumes {
            // Last, so that a refused move leaves the claims of stopped peers alone.
            try await MachineClaims(context: context).makeSoleHolder(machine)
            try await repositories.moves.volumes(of: machine)
        }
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

    /// Waits until a migration has succeeded. Errors: why it has not.
    func wait(for asked: Requested) async throws {
        guard let operation = asked.operation else { return }
        try await withDeadline(.seconds(6 * 3600), "the migration") { [operations = repositories.operations] in
            for try await _ in operations.watch(operation.metadata) {
                let status = try await operations.get(operation.metadata.id).status
                if status.state == .succeeded { return }
                if status.state.isFinal { throw status.error ?? CoveyError(.cancelled, "the migration was cancelled") }
            }
            throw CoveyError(.unavailable, "the watch of the migration ended")
        }
    }

    private func target(for machine: VirtualMachine, named: NodeID?) async throws -> NodeID {
        let targets = MoveTargets(repositories, from: context.settings.node)
        guard named == nil, let peers = try await MachineClaims(context: context).nodeOfPeers(of: machine),
            try await repositories.nodes.get(peers).closure == nil
        else { return try await targets.migration(of: machine, to: named) }
        return try await targets.migration(of: machine, to: peers)
    }

    private func resolve(_ mode: MigrationMode, for machine: VirtualMachine) async throws -> (MigrationMode, String?) {
        guard mode == .auto || mode == .live else { return (mode, nil) }
        var obstacle = machine.obstacleToLiveMigration
        do { try await repositories.nodes.require(.liveMigration) } catch let error as CoveyError
            where error.code == .unsupported
        { obstacle = obstacle ?? error.message }
        guard let obstacle else { return (.live, nil) }
        let isQEMU = machine.status.driver ?? .qemu == .qemu
        guard mode == .auto else {
            throw CoveyError(
                .conflict, "vm \(machine.metadata.name) cannot move live: \(obstacle)",
                remedy: isQEMU ? "omit --mode" : "omit --mode, or \(DriverName.changeToQEMU(machine.metadata.name))",
                resource: ResourceReference("vm", machine.metadata.name), retryable: false)
        }
        // Nobody loses processes through a driver that they did not name. A cold move works between any two hosts.
        let keepsMemory = isQEMU || machine.status.driver == .firecracker && machine.spec.driverSelection != nil
        return (keepsMemory ? .suspend : .cold, machine.status.phase == .running ? obstacle : nil)
    }
}
