package import CoveyModel

/// Gives up whatever would keep the HA VMs of a host that is off for good from failing over.
package struct LostNode: Sendable {
    private let node: Node
    private let repositories: Repositories
    private var removal: NodeRemoval { NodeRemoval(node, from: repositories, isLost: true) }

    /// Changes nothing yet.
    package init(_ node: Node, in repositories: Repositories) {
        self.node = node
        self.repositories = repositories
    }

    /// The VMs that the failover controller takes off the node. One that should have a replica and has none is lost.
    package func survivors() async throws -> [VirtualMachine] {
        try await repositories.moves.stranded(on: node.metadata.id, isConfirmed: true)
            .filter { $0.spec.replicationInterval == nil || $0.replica != nil }.inFailoverOrder
    }

    /// Errors: ``ErrorCode/conflict`` if a protected VM would be lost, or the node of a replica is silent too.
    package func check() async throws {
        let survivors = try await survivors()
        try await removal.check(isSilent: true, sparing: Set(survivors.map(\.metadata.id)))
        let present = try await repositories.nodes.present()
        for machine in survivors {
            guard let holder = machine.replica?.node, !present.contains(holder) else { continue }
            let name = try await repositories.nodes.name(of: holder)
            throw CoveyError(
                .conflict, "the replica of vm \(machine.metadata.name) is on node \(name), which is silent too",
                remedy: "start that node; if it is gone as well, give the VM up: covey rm -f \(machine.metadata.name)")
        }
    }

    /// Deletes the other VMs, and leaves each survivor the volumes that it can take along. The node must be fenced.
    ///
    /// - Returns: What was lost.
    package func giveUpObstacles() async throws -> [String] {
        let ids = try await survivors().map(\.metadata.id)
        var lost = try await removal.releaseMachines(sparing: Set(ids))
        for id in ids {
            guard let machine = try await ifFound({ try await repositories.machines.get(id) }),
                machine.status.node == node.metadata.id
            else { continue }
            try await cancelExcessOperations(of: id)
            for mount in machine.spec.volumes { lost += try await settle(mount, of: machine) }
        }
        return lost
    }

    /// A volume is on one node, so of the VMs that share it only the first can keep it.
    private func settle(_ mount: VolumeMount, of machine: VirtualMachine) async throws -> [String] {
        guard let id = mount.volumeID else { return [] }
        let volumes = repositories.volumes
        let volume = try await ifFound { try await volumes.get(id) }
        guard let volume, !mount.leaving, volume.status.state == .ready, machine.replica?.volumes.contains(id) == true
        else {
            try await volumes.detachWithoutNode(id, from: machine.metadata.id)
            return mount.leaving ? [] : ["the mount of volume \(mount.volume) in vm \(machine.metadata.name)"]
        }
        let others = volume.spec.attachments.filter { $0.machine != machine.metadata.id }
        for other in others { try await volumes.detachWithoutNode(id, from: other.machine) }
        return others.map { "the mount of volume \(mount.volume) in vm \($0.name)" }
    }

    /// Commands that have waited for the node may be more than can move with the VM.
    private func cancelExcessOperations(of id: MachineID) async throws {
        let waiting = try await repositories.operations.indexed(KeySpace.operations(node.metadata.id, target: "\(id)"))
        for operation in waiting.operations.dropLast(Placements.movableOperations) {
            try await repositories.operations.updateStatus(operation.record.id) { $0.state = .cancelled }
        }
    }
}
