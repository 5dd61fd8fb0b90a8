internal import CoveyModel
internal import CoveyRepositories

extension ServiceContext {
    /// Those of the nodes that send no heartbeats. This node is never one of them.
    func silent(among nodes: [NodeID]) async throws -> Set<NodeID> {
        let others = Set(nodes).subtracting([settings.node])
        return others.isEmpty ? [] : others.subtracting(try await repositories.nodes.present())
    }

    /// VMs as callers see them: what a silent node or a backup says about a VMM may no longer be true.
    func shown(_ machines: [VirtualMachine]) async throws -> [VirtualMachine] {
        var names: [NodeID: String] = [:]
        for node in try await silent(among: machines.compactMap(\.status.node)) {
            names[node] = try await repositories.nodes.name(of: node)
        }
        let isRestored = peers == nil ? false : try await repositories.restores.isPending()
        return try await withCurrentReplicas(machines).map { machine in
            let name = machine.status.node.flatMap { names[$0] }
            guard name != nil || isRestored, !machine.status.phase.holdsNothing else { return machine }
            let cause = name.map { "node \($0) sends no heartbeats" } ?? "the store was restored"
            var shown = machine
            shown.status.phase = .unknown
            shown.status.conditions.set(
                Condition(
                    type: .ready, state: .unknown, reason: name == nil ? "Restored" : Condition.nodeSilent,
                    message: "\(cause); the VM was last \(machine.status.phase.rawValue)",
                    since: machine.status.startedAt ?? machine.metadata.createdAt))
            return shown
        }
    }

    /// Turns `Replicated` false where a VM's node has not noticed a change yet, or cannot.
    private func withCurrentReplicas(_ machines: [VirtualMachine]) async throws -> [VirtualMachine] {
        guard peers != nil, machines.contains(where: { $0.spec.replicationInterval != nil }) else { return machines }
        let (nodes, now) = (try await repositories.nodes.list().items, repositories.now())
        let silent = try await silent(among: nodes.map(\.metadata.id))
        return machines.map { $0.withCurrentReplica(among: nodes, silent: silent, at: now) }
    }

    /// What keeps an operation from being carried out, for people; nil if a node is working on it.
    func obstacle(of operation: Operation) async throws -> String? {
        if let node = operation.spec.node, try await !silent(among: [node]).isEmpty {
            return "waiting for node \(try await repositories.nodes.name(of: node)), which sends no heartbeats"
        }
        if peers != nil, let nodes = try await repositories.restores.awaited(), !nodes.isEmpty {
            return Restores.waiting(for: nodes).message
        }
        guard operation.spec.target.kind == "vm", let id = MachineID(operation.spec.targetID) else { return nil }
        let status = try await ifFound { try await repositories.machines.get(id).status }
        return status?.unscheduled.map { "pending: \($0.message)" }
    }
}
