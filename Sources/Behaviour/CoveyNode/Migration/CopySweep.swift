internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Synchronization

/// Removes the copies of VMs that can no longer be needed.
final class CopySweep: Sendable {
    private let node: NodeContext
    private let repositories: Repositories
    private let copies: IncomingCopies
    private let recorder: InventoryRecorder
    private let quarantine: ReplicaQuarantine
    /// The copies that the last sweep found unneeded. A sender stores that it has a replica only after sending it.
    private let doomed = Mutex<Set<MachineID>>([])

    init(_ services: NodeServices) {
        node = services.node
        repositories = services.host.repositories
        copies = services.incoming
        recorder = services.recorder
        quarantine = ReplicaQuarantine(inventory: services.inventory, disks: services.host.disks)
    }

    /// Removes the copies that this sweep and the last one found unneeded.
    func run() async throws {
        for name in try await node.pool.run({ [node] in try listStems(node.layout.copies) }) {
            guard let id = MachineID(name), !copies.isInUse(id) else { continue }
            try await copies.with(id) { try await sweep(id, $0) }
        }
    }

    private func sweep(_ id: MachineID, _ copy: StoredCopy) async throws {
        let hasArrived = copies.takeArrival(id)
        let wasDoomed = doomed.withLock { $0.remove(id) != nil } && !hasArrived
        // A daemon that died just after a live migration has left that one's staging directory.
        try await node.pool.run { try copy.live.remove() }
        let transfer = try await repositories.replicas.transfer(of: id)
        let machine = try await ifFound { try await repositories.machines.get(id) }
        if let transfer {
            if transfer.state == .requested || machine?.pendingMigration != nil || machine?.failoverBlock != nil {
                return
            }
            try await repositories.transfers.remove(transfer)
        }
        if let machine {
            recorder.note(.vm, id)
            if try await isNeeded(by: machine) { return }
        } else if try await wasLostWithItsNode(id) {
            try await quarantine.take(copy, of: id)
        }
        guard wasDoomed else { return doomed.withLock { _ = $0.insert(id) } }
        try await node.pool.run { try copy.remove() }
    }

    /// A copy that the record does not name stays for as long as it may be the only one besides the VM's own disks.
    private func isNeeded(by machine: VirtualMachine) async throws -> Bool {
        guard let owner = machine.status.node else { return false }
        if owner == node.id { return try await !hasOwnDisk(machine) }
        if [machine.status.replica?.node, machine.pendingMigration?.target].contains(node.id) { return true }
        let present = try await repositories.nodes.present()
        guard present.contains(owner) else { return true }
        return machine.spec.replicationInterval != nil && machine.replica.map { present.contains($0.node) } != true
    }

    /// Whether the VM's last move has put its files in place.
    private func hasOwnDisk(_ machine: VirtualMachine) async throws -> Bool {
        try await node.pool.run { [node] in
            let directory = node.layout.folder(machine.metadata.id)
            guard fileExists(directory) else { return false }
            let marker = try MoveMarker.read(in: directory, at: node.clock.now())
            guard marker?.move.number == machine.status.move?.number, marker?.isComplete != false else { return false }
            return try !machine.needsExistingDisk || listFolder(directory).contains { $0.hasPrefix("root") }
        }
    }

    private func wasLostWithItsNode(_ id: MachineID) async throws -> Bool {
        guard let owner = try await node.pool.run({ [node] in node.notes.read(.vm, "\(id)").owner }) else {
            return false
        }
        if try await ifFound({ try await repositories.nodes.get(owner) }) == nil { return true }
        // A forced removal fences the node first, and removes it last.
        return try await repositories.fencing.marks()[owner]?.isConfirmed == true
    }
}
