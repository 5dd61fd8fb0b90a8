internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// Chooses another node for a VM, without preemption. Every method throws ``ErrorCode/exhausted`` if none can run it.
struct MoveTargets {
    private let repositories: Repositories
    private let local: NodeID

    init(_ repositories: Repositories, from local: NodeID) {
        self.repositories = repositories
        self.local = local
    }

    /// The target of a migration. It is the replica's node only if no other fits, since the replica would have to move.
    func migration(of machine: VirtualMachine, to named: NodeID?) async throws -> NodeID {
        var view = try await repositories.placements.view(from: local)
        // VMs that leave the same node at the same time have no reservation on their targets yet.
        for other in try await repositories.machines.list(node: machine.boundNode()).items {
            guard let target = other.pendingMigration?.target else { continue }
            let isCounted = view.members.contains {
                $0.node.metadata.id == target && $0.reservations.contains { $0.machine == other.metadata.id }
            }
            if !isCounted {
                view = view.adding([Reservation(other, isRunning: other.spec.wanted != .stopped)], to: target)
            }
        }
        if named == nil, let holder = machine.replica?.node,
            let other = try await fit(machine, in: view, besides: holder)
        {
            return other
        }
        return try await require(machine, on: named, in: view)
    }

    /// See ``MachinePeers/standby(for:)``. The VMs that fail over before this one get their room first.
    func standby(for machine: VirtualMachine) async throws -> (node: NodeID, shortage: CoveyError?) {
        let view = try await repositories.placements.view(from: local)
        let owner = try machine.boundNode()
        let siblings = (view.members.first { $0.node.metadata.id == owner }?.reservations ?? []).filter {
            $0.machine != machine.metadata.id && $0.isRunning && $0.placement?.onPartition == .stop
        }
        // The usual case needs no other VM's record.
        if let current = machine.secondNode,
            try await fit(machine, on: current, in: view.adding(siblings, to: current)) != nil
        {
            return (current, nil)
        }
        var projected = view
        let order = siblings.isEmpty ? [] : try await repositories.machines.list(node: owner).items.inFailoverOrder
        for earlier in order.prefix(while: { $0.metadata.id != machine.metadata.id }) {
            guard let reservation = siblings.first(where: { $0.machine == earlier.metadata.id }),
                let node = try await secondNode(for: earlier, in: projected)
            else { continue }
            projected = projected.adding([reservation], to: node)
        }
        if let node = try await secondNode(for: machine, in: projected) { return (node, nil) }
        // A replica that has to wait for room is better than none.
        guard let node = try await secondNode(for: machine, in: view) else {
            return (try await require(machine, on: nil, in: view), nil)
        }
        let shortage = CoveyError(
            .exhausted, "no other node has room for it and the other HA VMs of its node together",
            remedy: "add capacity, or migrate some of them")
        return (node, shortage)
    }

    private func secondNode(for machine: VirtualMachine, in view: ClusterView) async throws -> NodeID? {
        if let current = machine.secondNode, try await fit(machine, on: current, in: view) != nil { return current }
        return try await fit(machine, in: view)
    }

    private func fit(
        _ machine: VirtualMachine, on only: NodeID? = nil, in view: ClusterView, besides avoided: NodeID? = nil
    ) async throws -> NodeID? {
        var (demand, view) = try await repositories.moves.demand(of: machine, for: only, in: view)
        if let avoided { demand.excluded[avoided] = "it has the VM's replica" }
        var trial = Scheduler(view)
        guard case .place(let node) = trial.schedule(demand) else { return nil }
        return node
    }

    private func require(_ machine: VirtualMachine, on only: NodeID?, in view: ClusterView) async throws -> NodeID {
        if let node = try await fit(machine, on: only, in: view) { return node }
        let (demand, view) = try await repositories.moves.demand(of: machine, for: only, in: view)
        var verdicts = Scheduler(view).explain(demand)
        if let only { verdicts = zip(verdicts, view.members).filter { $1.node.metadata.id == only }.map(\.0) }
        throw CoveyError(
            .exhausted, "no other node can run vm \(machine.metadata.name) (\(verdicts.summary))",
            remedy: "see covey node ls", resource: ResourceReference("vm", machine.metadata.name))
    }
}

extension VirtualMachine {
    /// The node that is prepared for its failover.
    var secondNode: NodeID? { replica?.node ?? status.standby }
}

extension ClusterView {
    fileprivate func adding(_ reservations: [Reservation], to node: NodeID) -> ClusterView {
        var view = self
        for index in members.indices where members[index].node.metadata.id == node {
            view.members[index].reservations += reservations
        }
        return view
    }
}
