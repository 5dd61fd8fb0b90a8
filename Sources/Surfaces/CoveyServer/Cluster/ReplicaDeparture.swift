internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Waits until a replica has left a node that is being emptied. The node of its VM or volume makes the new one.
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

    /// The same for a volume's own replica.
    func wait(for id: VolumeID, within limit: Duration) async throws -> NodeID? {
        try await withDeadline(limit, "the new replica of a volume") {
            while let volume = try await ifFound({ try await repositories.volumes.get(id) }), !volume.spec.deleting {
                guard volume.replica?.node == node, let owner = volume.status.node else { return volume.replica?.node }
                try await checkCanLeave(volume, of: owner)
                // A watch of the volume would miss changes of its writer and of the nodes' heartbeats.
                try await Task.sleep(for: Self.pause)
            }
            return nil
        }
    }

    private func checkCanLeave(_ volume: Volume, of owner: NodeID) async throws {
        let name = volume.metadata.name
        let what = "the replica of volume \(name)"
        let release = "give the replica up: covey volume unprotect \(name) --replica"
        try await context.requireMember(owner, toMove: what)
        guard volume.status.state == .ready else {
            throw CoveyError(
                .conflict, "\(what) cannot move: the volume is \(volume.status.state.rawValue)", remedy: release)
        }
        if let writer = volume.writer {
            let machine = try await ifFound { try await repositories.machines.get(writer.machine) }
            guard let machine, !machine.spec.deleting,
                machine.spec.replicationInterval == nil || machine.whyReplicaFails != nil
            else { return }
            throw CoveyError(
                .conflict, "\(what) cannot move: vm \(writer.name) writes to the volume, and makes no replica",
                remedy: "see covey vm set \(writer.name) --ha --replicate 1m, or \(release)")
        }
        let hasTarget = try await context.listNodes().contains { other in
            ![node, owner].contains(other.metadata.id) && other.isReady && other.takesVolumeReplicas
        }
        guard !hasTarget else { return }
        throw CoveyError(.exhausted, "no other node can take \(what)", remedy: "add or uncordon a node, or \(release)")
    }

    private func poll(_ id: MachineID) async throws -> NodeID? {
        var lastProgress = context.elapsed()
        while let vm = try await ifFound({ try await repositories.machines.get(id) }) {
            let name = vm.metadata.name
            guard vm.status.replica?.node == node else { return vm.status.replica?.node }
            try await context.requireMember(try vm.boundNode(), toMove: "the replica of vm \(name)")
            let failure = vm.whyReplicaFails
            if failure == nil, ![.pending, .unknown].contains(vm.status.phase) { lastProgress = context.elapsed() }
            guard context.elapsed() - lastProgress < Self.patience else {
                throw CoveyError(
                    .failure, "vm \(name) gets no new replica: \(failure ?? "it is \(vm.status.phase)")",
                    remedy: "see covey vm inspect \(name)")
            }
            try await Task.sleep(for: Self.pause)
        }
        return nil
    }
}

extension VirtualMachine {
    /// Why its last round or check has failed.
    fileprivate var whyReplicaFails: String? {
        status.conditions.first { $0.type == .replicated && ErrorCode(rawValue: $0.reason) != nil }?.message
    }
}
