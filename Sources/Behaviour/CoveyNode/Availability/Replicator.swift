internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM

/// The background steps of a ``ReplicationJob``.
struct Replicator: Sendable {
    enum Step: Hashable, Sendable {
        /// The node that should have the replica, what else would block a failover, and why it would lack room.
        case checked(NodeID, blocker: CoveyError?, shortage: CoveyError?)
        /// A round has ended. Later ones of the same run can build on its replica.
        case sent(ReplicaStatus?)
    }

    let vm: MachineContext
    let peers: any MachinePeers
    let source: CopySource

    /// Chooses the other node, and verifies what that should have. Errors: no node can run the VM, or it is unreachable.
    func check(_ machine: VirtualMachine) async throws -> Step {
        let (target, shortage) = try await peers.standby(for: machine)
        if target == machine.status.standby, try await !peers.prepare(target, for: vm.id, restoring: nil) {
            try await vm.store.updateStatus { $0.standby = nil }
        }
        if let replica = machine.replica, replica.node == target { try await verify(replica, of: machine) }
        do { try await vm.store.moves.checkVolumes(forFailoverOf: machine) } catch let error as CoveyError
            where error.code == .conflict
        { return .checked(target, blocker: error, shortage: shortage) }
        return .checked(target, blocker: nil, shortage: shortage)
    }

    /// Gives a node the VM's image and kernel.
    func prepare(_ target: NodeID, for machine: VirtualMachine) async throws {
        guard machine.status.standby != target else { return }
        try await source.prepare(target, restoring: nil)
        try await vm.store.updateStatus { $0.standby = target }
    }

    /// Replicates a running VM: only the changes since `last`, if that is on the same node and has the same volumes.
    ///
    /// - Parameter captured: Is called when the VMM is no longer needed.
    func send(
        _ machine: VirtualMachine, from vmm: any RunningVMM, to target: NodeID, after last: ReplicaStatus?,
        captured: () -> Void
    ) async throws -> Step {
        guard let vmm = vmm as? any BackupVMM else {
            throw CoveyError(.unsupported, "the \(vmm.handle.driver.rawValue) driver cannot replicate disks")
        }
        let volumes = machine.replicableVolumes
        let base = last.flatMap { $0.node == target && $0.volumes == volumes ? $0.copy : nil }
        let (id, takenAt) = (Self.newID(), vm.clock.now())
        let bytes = try await source.replicate(
            machine, volumes, from: vmm, as: id, since: base, to: target, captured: captured)
        let replica = ReplicaStatus(node: target, takenAt: takenAt, volumes: volumes, transferred: bytes, copy: id)
        try await vm.store.updateStatus { $0.replica = replica }
        return .sent(replica)
    }

    /// Replicates a VM that has no run, unless `covey cp` needs its disks first.
    func sendFinal(_ machine: VirtualMachine, to target: NodeID) async throws -> Step {
        try await vm.node.leases.runInterruptibly(.finalRound, on: .root(vm.id)) {
            let (id, takenAt) = (Self.newID(), vm.clock.now())
            let replica = ReplicaStatus(
                node: target, takenAt: takenAt, volumes: machine.spec.volumeIDs,
                transferred: try await source.sendDisks(of: machine, as: id, to: target), copy: id,
                afterRun: machine.status.runGeneration)
            // Within the lease and not cancelled, so that it precedes the write of whoever changes the disks next.
            _ = try await Task { try await vm.store.updateStatus { $0.replica = replica } }.value
        }
        return .sent(nil)
    }

    /// Sends no changes to a replica, which fails unless its node has it. One that is lost is forgotten.
    private func verify(_ replica: ReplicaStatus, of machine: VirtualMachine) async throws {
        guard let id = replica.copy else { return }
        var header = try await source.header(of: machine, id: id)
        header.base = id
        do { try await peers.send(header, to: replica.node) { _ in } } catch let error as CoveyError
            where error.code == .notFound || error.code == .conflict
        {
            // A migration that has begun meanwhile is refused with a conflict too.
            if error.code == .conflict, try await vm.store.load().pendingMigration != nil { return }
            if error.code == .conflict, let newer = try await copyOfFailedMigration(machine, on: replica.node) {
                try await vm.store.updateStatus { if $0.replica?.copy == id { $0.replica?.copy = newer } }
                return
            }
            // After another conflict the node has another complete copy, which is better than none.
            try await vm.store.updateStatus { status in
                guard status.replica?.copy == id else { return }
                if error.code == .notFound { status.replica = nil } else { status.replica?.outdated = true }
            }
        }
    }

    /// A migration to the replica's node replaces the replica with newer data, also if it then fails.
    private func copyOfFailedMigration(_ machine: VirtualMachine, on node: NodeID) async throws -> String? {
        guard let request = machine.spec.migration, request.target == node else { return nil }
        var header = try await source.header(of: machine, id: request.id)
        header.base = request.id
        do { try await peers.send(header, to: node) { _ in } } catch let error as CoveyError
            where error.code == .notFound || error.code == .conflict
        { return nil }
        return request.id
    }

    private static func newID() -> String { String(UInt64.random(in: .min ... .max), radix: 16) }
}

extension VirtualMachine {
    /// The volumes that a round can copy from its VMM.
    var replicableVolumes: [VolumeID] {
        spec.volumes.filter { !$0.leaving }.compactMap(\.volumeID).filter(status.volumes.contains)
    }
}
