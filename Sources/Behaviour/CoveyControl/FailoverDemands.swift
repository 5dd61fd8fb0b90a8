internal import CoveyModel
internal import CoveyRepositories
internal import CoveyScheduler

/// What the VMs of fenced nodes ask of the other nodes.
struct FailoverDemands {
    let repositories: Repositories

    /// A VM's demand, and the cluster without it. Errors: ``ErrorCode/conflict`` if no other node has what it needs.
    func demand(
        of machine: VirtualMachine, after mark: Fencing.Mark, in view: ClusterView
    ) async throws -> (demand: Demand, view: ClusterView) {
        let now = repositories.now()
        var hold = Duration.zero
        if let node = machine.status.node { hold = try await repositories.fencing.terms(of: node)?.terms.hold ?? .zero }
        if let obstacle = machine.failoverObstacle(at: now, hold: hold) {
            guard obstacle.canBeOverridden else { throw CoveyError(.conflict, obstacle.message) }
            guard mark.isConfirmed else {
                var message = obstacle.message
                if case .tooOld = obstacle { message += ", and it would start from \(machine.failoverSource(at: now))" }
                throw CoveyError(.conflict, "\(message); covey node rm --force accepts the loss")
            }
        }
        let replica = machine.replica?.node
        if machine.replica?.inherited != false, !mark.isConfirmed { try await checkArtifacts(of: machine, in: view) }
        return try await repositories.moves.demand(of: machine, for: replica, isWoken: machine.spec.sleeps, in: view)
    }

    /// The demands of all VMs that can fail over, and the cluster without those VMs.
    func all(in view: ClusterView) async throws -> (demands: [Demand], view: ClusterView) {
        var (demands, view) = ([Demand](), view)
        for (node, mark) in try await repositories.fencing.marks().sorted(by: { $0.key < $1.key }) {
            for machine in try await repositories.moves.stranded(on: node, isConfirmed: mark.isConfirmed)
            where machine.spec.task == nil {
                do {
                    let found = try await demand(of: machine, after: mark, in: view)
                    var scheduler = Scheduler(found.view)
                    guard scheduler.schedule(found.demand) != .wait else { continue }
                    demands.append(found.demand)
                    view = found.view
                } catch let error as CoveyError where ![.unavailable, .outcomeUnknown].contains(error.code) {
                    // The failover controller reports why it is blocked.
                }
            }
        }
        return (demands, view)
    }

    /// Errors: ``ErrorCode/conflict`` if the VM's image or kernel can be neither fetched nor rebuilt.
    private func checkArtifacts(of machine: VirtualMachine, in view: ClusterView) async throws {
        let present = Set(view.members.filter(\.isPresent).map(\.node.metadata.id))
        if machine.status.standby.map(present.contains) == true { return }
        func check(_ what: String, _ id: String, isRepeatable: Bool, owner: NodeID?) async throws {
            guard !isRepeatable, let owner, !present.contains(owner) else { return }
            // The node with an inherited replica has the artifacts of the VM's predecessor.
            if let holder = machine.replica?.node {
                let owned = try await repositories.inventories.contents(of: owner).items
                if owned.contains(where: { $0.id == id && $0.otherHolders.contains(holder) }) { return }
            }
            throw CoveyError(.conflict, "no other node is known to have its \(what)")
        }
        if let id = machine.spec.imageID {
            let image = try await repositories.images.get(id)
            try await check("image", "\(id)", isRepeatable: image.spec.isRepeatable, owner: image.status.node)
        }
        if let id = machine.spec.kernelID {
            let kernel = try await repositories.kernels.get(id)
            try await check("kernel", "\(id)", isRepeatable: kernel.spec.isRepeatable, owner: kernel.status.node)
        }
    }
}
