package import CoveyModel
package import CoveyNetwork
package import CoveyNode
package import CoveyRegistry
internal import CoveyRepositories
internal import CoveyServer
package import CoveyStorage
package import CoveySystem
internal import FoundationEssentials

/// Reaches this node's own agent.
package struct LocalGateway: NodeGateway {
    let agent: NodeAgent
    let usageHistory: UsageHistory
    let reactor: Reactor
    let registries: RegistryAccess
    let layers: RegistryImages
    let networks: any NetworkHost
    let catalogs: any CatalogReader

    /// A gateway to an agent.
    package init(
        agent: NodeAgent, history: UsageHistory, reactor: Reactor, registries: RegistryAccess, layers: RegistryImages,
        networks: any NetworkHost = NoNetworks(), catalogs: any CatalogReader
    ) {
        self.catalogs = catalogs
        self.layers = layers
        self.networks = networks
        self.agent = agent
        usageHistory = history
        self.reactor = reactor
        self.registries = registries
    }

    /// Errors: ``OnOtherNode`` if it is another.
    func check(_ node: NodeID, _ machine: VirtualMachine? = nil) async throws {
        guard node != agent.node.id else { return }
        let (there, here) = (
            try await agent.repositories.nodes.name(of: node),
            try await agent.repositories.nodes.name(of: agent.node.id)
        )
        let refusal = CoveyError(
            .unavailable,
            "\(machine.map { "vm \($0.metadata.name)" } ?? "the resource") is on node \(there), which the "
                + "daemon of node \(here) cannot reach",
            remedy: "connect to the daemon of node \(there) with covey --host or COVEY_HOST",
            resource: ResourceReference("node", there))
        throw OnOtherNode(node, refusal: refusal)
    }

    package func stream(
        on node: NodeID, _ machine: VirtualMachine, _ purpose: MachineStream,
        input: @escaping @Sendable () async throws -> [UInt8]?,
        output: @escaping @Sendable (MachineStreamOutput) async throws -> Void
    ) async throws {
        try await check(node, machine)
        try await agent.visiting(machine) {
            try await agent.stream(machine, purpose, input: input, output: output)
        }
    }

    package func execs(on node: NodeID, _ machine: VirtualMachine) async throws -> [ExecRecord] {
        try await check(node, machine)
        return try await agent.execs(machine)
    }

    package func signal(on node: NodeID, _ machine: VirtualMachine, exec: String, signal: Int32) async throws {
        try await check(node, machine)
        try await agent.whileAwake(machine) { try await agent.signal(machine.metadata.id, exec: exec, signal) }
    }

    package func obstacleToStackFork(on node: NodeID, _ machine: VirtualMachine) async throws -> String? {
        try await check(node, machine)
        return try await agent.stackForks.obstacleToMemory(of: machine)
    }

    package func leaks(on node: NodeID) async throws -> [Leak] {
        try await check(node)
        return try await agent.leaks()
    }

    package func trash(on node: NodeID) async throws -> [Leak] {
        try await check(node)
        return try await agent.trash()
    }

    package func trashObstacle(on node: NodeID, to demand: TrashDemand) async throws -> String? {
        try await check(node)
        return try await agent.trashObstacle(to: demand)
    }

    package func usage(on node: NodeID, without: Set<ImageID>) async throws -> NodeUsage {
        try await check(node)
        return try await agent.storage.usage(without: without)
    }

    package func collectBlobs(on node: NodeID) async throws {
        try await check(node)
        try await agent.storage.collectBlobs()
    }

    package func purge(on node: NodeID, leak id: String) async throws {
        try await check(node)
        try await agent.purge(id)
    }

    package func stopMachines(on node: NodeID, within limit: Duration) async throws -> [MachineShutdown] {
        try await check(node)
        return try await agent.stopMachines(within: limit)
    }

    package func manages(on node: NodeID, _ machine: MachineID) async throws -> Bool {
        try await check(node)
        return agent.manages(machine)
    }

    package func cancelShutdown(on node: NodeID) async throws {
        try await check(node)
        agent.cancelShutdown()
    }

    package func recover(on node: NodeID, leak id: String, as name: String?, in tenant: Tenant?) async throws
        -> ResourceReference
    {
        try await check(node)
        return try await agent.recover(id, as: name, in: tenant)
    }

    package func progress(
        on node: NodeID, of operation: OperationID,
        output: @escaping @Sendable ([OperationStage]) async throws -> Void
    ) async throws {
        try await check(node)
        let spec = try await agent.repositories.operations.get(operation).spec
        var (board, targets) = (agent.progress, [spec.targetID])
        if let transfers = agent.transfers, spec.kind == .createMachine, let id = MachineID(spec.targetID),
            let machine = try await ifFound({ try await agent.repositories.machines.get(id).spec })
        {
            (board, targets) = (
                transfers, [machine.imageID?.description, machine.kernelID?.description].compactMap { $0 }
            )
        }
        if let transfers = agent.transfers, spec.kind == .migrateMachine { board = transfers }
        var last: [OperationStage] = []
        for await _ in board.changes(atOnce: !targets.flatMap(board.stages).isEmpty) {
            let stages = targets.flatMap(board.stages)
            if stages.isEmpty {
                // A VM's transfers may begin at any time; its caller stops following when the operation ends.
                if board === agent.progress, !last.isEmpty || !agent.isBuilding(spec.targetID) { return }
                continue
            }
            if stages != last { try await output(stages) }
            last = stages
            try await agent.node.clock.sleep(.milliseconds(100))
        }
    }
}
