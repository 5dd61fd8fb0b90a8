package import CoveyModel

/// Changes the node that has a VM's replica. That node sends it on, as a ``Transfer`` with the VM's id.
///
/// A transfer to the VM's own node prepares a migration to the replica's node. It stays `sent` until that migration
/// exchanges the two nodes.
package struct Replicas: Sendable {
    let core: RepositoryCore
    private var transfers: Transfers { Transfers(core: core) }

    /// Whether every node can send and receive a replica.
    package func canMove() async throws -> Bool { try await Nodes(core: core).allHave(.replicaMoves) }

    /// The VM's transfer, if it has one.
    package func transfer(of id: MachineID) async throws -> Transfer? { try await transfers.get("\(id)") }

    /// Requests a transfer in place of any earlier one.
    @discardableResult
    package func request(_ id: MachineID, from source: NodeID, to target: NodeID) async throws -> Transfer {
        if let old = try await transfer(of: id) { try await transfers.remove(old) }
        return try await transfers.request(.replica, "\(id)", from: source, to: target)
    }

    /// Stores that the target of a transfer has the replica.
    package func complete(_ transfer: Transfer, of id: MachineID) async throws {
        let table = ResourceTable<VirtualMachine>(core: core)
        guard try await table.load(id).status.node != transfer.target else {
            return try await transfers.markSent(transfer, generation: 0)
        }
        try await transfers.replace(transfer, by: nil) { draft in
            let loaded = try await table.load(id)
            var status = loaded.status
            guard status.replica?.node == transfer.source, status.node != transfer.target else { return }
            status.replica?.node = transfer.target
            status.standby = nil
            try await table.replace(loaded, status: status, &draft)
        }
    }

    /// The replica that a VM has after a migration, and adds what that depends on.
    ///
    /// - Throws: ``ErrorCode/conflict`` if the migration would leave the VM without the replica that it has.
    func kept(by machine: VirtualMachine, on target: NodeID, _ draft: inout Draft) async throws -> ReplicaStatus? {
        guard var replica = machine.replica, replica.node == target else { return machine.replica }
        if let (entry, transfer) = try await transfers.load("\(machine.metadata.id)"), transfer.state == .sent,
            transfer.source == target, transfer.target == machine.status.node
        {
            draft.expect(entry)
            draft.delete(entry.key)
            replica.node = transfer.target
            return replica
        }
        guard try await canMove() else { return nil }
        throw CoveyError(
            .conflict, "the replica of vm \(machine.metadata.name) moved while the VM was copied", remedy: "try again")
    }
}

extension Repositories {
    /// Where the replicas of VMs are.
    package var replicas: Replicas { Replicas(core: core) }
}
