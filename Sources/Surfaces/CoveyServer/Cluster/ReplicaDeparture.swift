internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Waits until a replica has left a node that is being emptied. The VM's own node makes the new one.
struct ReplicaDeparture: Sendable {
    /// How long it waits for a replica that nothing is being done about.
    private static let patience = Duration.seconds(30)
    /// It polls, since the wait depends on the VM's record, on its node's heartbeats and on the time.
    private static let pause = Duration.milliseconds(100)

    let context: ServiceContext
    let node: NodeID
    private var repositories: Repositories { context.repositories }

    /// Returns the replica's new node; nil if the VM no longer has one. Errors: why it stays.
    ///
    /// - Parameter begun: Gets the name of the node that it is expected on.
    func wait(
        for machine: VirtualMachine, within limit: Duration, _ begun: (String) async throws -> Void
    ) async throws -> NodeID? {
        let name = machine.metadata.name
        let owner = try machine.boundNode()
        guard machine.status.replica?.node == node else { return machine.status.replica?.node }
        try await context.requireMember(owner, toMove: "the replica of vm \(name)")
        try ClusterFeature.inventory.require(on: [try await repositories.nodes.get(owner)])
        do {
            let target = try await MoveTargets(repositories, from: context.settings.node).standby(for: machine).node
            try await begun(try await repositories.nodes.name(of: target))
        } catch let error as CoveyError where error.code == .exhausted {
            throw CoveyError(
                .exhausted, "the replica of vm \(name) cannot move: \(error.message)",
                remedy: "add or uncordon a node, or end the VM's replication with covey vm set")
        }
        return try await withDeadline(limit, "the new replica of vm \(name)") { try await poll(machine.metadata.id) }
    }

    private func poll(_ id: MachineID) async throws -> NodeID? {
        var lastProgress = context.elapsed()
        while let vm = try await ifFound({ try await repositories.machines.get(id) }) {
            let name = vm.metadata.name
            guard vm.status.replica?.node == node else { return vm.status.replica?.node }
            try await context.requireMember(try vm.boundNode(), toMove: "the replica of vm \(name)")
            let failure = vm.status.conditions.first {
                $0.type == .replicated && ErrorCode(rawValue: $0.reason) != nil
            }
            if failure == nil, ![.pending, .unknown].contains(vm.status.phase) { lastProgress = context.elapsed() }
            guard context.elapsed() - lastProgress < Self.patience else {
                throw CoveyError(
                    .failure, "vm \(name) gets no new replica: \(failure?.message ?? "it is \(vm.status.phase)")",
                    remedy: "see covey vm inspect \(name)")
            }
            try await Task.sleep(for: Self.pause)
        }
        return nil
    }
}
