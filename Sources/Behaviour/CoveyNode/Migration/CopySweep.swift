internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Synchronization

/// Removes the copies of VMs and volumes that can no longer be needed.
final class CopySweep: Sendable {
    private let node: NodeContext
    private let repositories: Repositories
    private let copies: IncomingCopies
    private let recorder: InventoryRecorder
    private let quarantine: ReplicaQuarantine
    /// The copies that the last sweep found unneeded. A sender stores that it has a replica only after sending it.
    private let doomed = Mutex<Set<MachineID>>([])
    private let doomedVolumes = Mutex<Set<VolumeCopies.Key>>([])

    init(_ services: NodeServices) {
        node = services.node
        repositories = services.host.repositories
        copies = services.incoming
        recorder = services.recorder
        quarantine = services.replicaQuarantine
    }

    /// Removes the copies that this sweep and the last one found unneeded.
    func run() async throws {
        for name in try await node.pool.run({ [node] in try listStems(node.layout.copies) }) {
            guard let id = MachineID(name), !copies.isInUse(id) else { continue }
            try await copies.with(id) { try await sweep(id, $0) }
        }
        for key in try await copies.volumes.list() where !copies.volumes.isInUse(key) {
            try await copies.volumes.with(key) { try await sweep(key, $0) }
        }
    }

    private func sweep(_ id: MachineID, _ copy: StoredCopy) async throws {
        let hasArrived = copies.takeArrival(id)
        let wasDoomed = doomed.withLock { $0.remove(id) != nil } && !hasArrived
        // A daemon that died just after a live migration has left that one's staging directory.
        try await node.gate.discard(.copy(copy.live, DataNote()), because: .temporary)
        let transfer = try await repositories.replicas.transfer(of: id)
        let machine = try await ifFound { try await repositories.machines.get(id) }
        if let transfer {
            if transfer.state == .requested || machine?.pendingMigration != nil || machine?.failoverBlock != nil {
                return
            }
            try await repositories.transfers.remove(transfer)
        }
        let note = try await node.pool.run { [node] in node.notes.read(.vm, "\(id)") }
        if let machine {
            recorder.note(.vm, id)
            if try await isNeeded(by: machine) { return }
        } else if try await isLost(note.owner) {
            try await quarantine.take(copy, of: id)
        }
        guard wasDoomed else { return doomed.withLock { _ = $0.insert(id) } }
        try await copies.volumes.keepNamed(in: copy, of: id)
        try await node.gate.discard(.copy(copy, note), because: .obsoleteReplica)
    }

    private func sweep(_ key: VolumeCopies.Key, _ copy: StoredCopy) async throws {
        let wasDoomed = doomedVolumes.withLock { $0.remove(key) != nil }
        let volume = try await ifFound { try await repositories.volumes.get(key.volume) }
        if let volume { try await copies.volumes.describe(key, volume) }
        let note = try await node.pool.run { [node] in node.notes.read(.replica, key.name) }
        let mayBeLast = if let volume { volume.status.state == .failed } else { try await isLost(note.owner) }
        if mayBeLast {
            try await quarantine.takeVolumes(of: copy, note)
        } else {
            if let volume, try await isNeeded(key, by: volume) { return }
            guard wasDoomed else { return doomedVolumes.withLock { _ = $0.insert(key) } }
            try await node.gate.discard(.copy(copy, note), because: .obsoleteReplica)
        }
        try await node.pool.run { [node] in try node.notes.update(.replica, key.name) { $0 = DataNote() } }
    }

    /// One that the record does not name stays while the volume's node is silent.
    private func isNeeded(_ key: VolumeCopies.Key, by volume: Volume) async throws -> Bool {
        if copies.volumes.key(of: volume) == key { return true }
        guard let owner = volume.status.node, owner != node.id else { return false }
        return try await !repositories.nodes.present().contains(owner)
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

    /// Whether the node that had the original was removed by force.
    private func isLost(_ owner: NodeID?) async throws -> Bool {
        guard let owner else { return false }
        if try await ifFound({ try await repositories.nodes.get(owner) }) == nil { return true }
        // A forced removal fences the node first, and removes it last.
        return try await repositories.fencing.marks()[owner]?.isConfirmed == true
    }
}
