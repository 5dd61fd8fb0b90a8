internal import CoveyModel

/// The steps that empty, lose or remove a node.
extension Operator {
    mutating func drain(_ node: String, _ step: Step) async throws -> Reply? {
        let reply = try await run(step)
        guard reply?.code == 0 else { return reply }
        try await eventually { me in
            let left = me.records.held(by: node)
            if !left.isEmpty { throw Violation(.drainIsComplete, "node \(node) still has \(left)") }
        }
        moves.drained.insert(node)
        return reply
    }

    /// Only while the other members keep a quorum.
    mutating func lose(_ host: String) async throws {
        guard records.members.count >= 3, records.members.contains(host), !hosts.values.contains(where: \.isLost)
        else { return }
        try await apply(.powerOff, to: host)
        hosts[host]?.isLost = true
    }

    mutating func remove(_ node: String, force: Bool, _ step: Step) async throws -> Reply? {
        guard !hosts.contains(where: { $0.value.isLost && $0.key != node }) else { return nil }
        guard force else { return hosts[node]?.isLost == true ? nil : try await removeEmpty(node, step) }
        guard hosts[node]?.isOn == false, hasQuorum, hosts[step.host]?.isServing == true else { return nil }
        let machines = records.machines(on: node)
        for volume in records.volumes where volume.spec.protected && records.host(volume.status.node) == node {
            let words = ["volume", "protect", volume.metadata.name, "--off"]
            _ = try await perform(Step(host: step.host, action: .covey(words, .protects(false))))
        }
        let mustSucceed = records.members.allSatisfy { $0 == node || hosts[$0]?.isHealthy == true }
        let replicated =
            machines.filter { $0.replica != nil && $0.spec.expiresAt == nil }.flatMap(lasting)
            + copies.volumes(on: node, in: records)
        var reply: Reply?
        try await eventually { me in
            guard me.records.members.contains(node) else { return }
            // This can fail until the node counts as silent.
            for name in me.records.machines(on: node).filter(\.spec.protected).map(\.metadata.name) {
                _ = try await me.perform(
                    Step(host: step.host, action: .covey(["vm", "protect", "--off", name], .exposes(name))))
            }
            reply = try await me.force(node, step)
            if mustSucceed, reply?.code != 0 {
                throw Violation(.removesLostNode, "\(step) fails: \(reply?.error ?? "")")
            }
        }
        try await eventually { me in
            let names = me.records.machines.map(\.metadata.name) + me.records.volumes.map(\.metadata.name)
            guard mustSucceed, let name = replicated.first(where: { !names.contains($0) }) else { return }
            throw Violation(.removesLostNode, "\(name) had a replica, and is gone")
        }
        if hosts[node]?.isLost == true, !records.members.contains(node) { hosts[node] = nil }
        return reply
    }

    private mutating func removeEmpty(_ node: String, _ step: Step) async throws -> Reply? {
        let reply = try await run(step)
        guard try await read()?.members.contains(node) == false else { return reply }
        let time = fleet.materials.trashTime
        if let lost = trash.owed.first(where: { $0.host == node && fleet.now < $0.seenAt.advanced(by: time) }) {
            throw Violation(.keepsData, "\(node) has left with \(lost.kind) \(lost.name) in its trash")
        }
        trash.forget(node)
        return reply
    }

    /// What must outlast a failover. A service may replace its VM at any time, but keeps the volumes.
    ///
    /// An inherited replica has no root disk, and the creation of its VM fails if the image is lost with the node.
    private func lasting(of machine: VirtualMachine) -> [String] {
        let hasOwn = machine.spec.service == nil && machine.replica?.inherited == false
        return hasOwn ? [machine.metadata.name] : machine.spec.writableVolumes.map(\.volume)
    }

    private mutating func force(_ node: String, _ step: Step) async throws -> Reply? {
        let names = records.held(by: node) + records.images.map(\.metadata.name) + records.kernels.map(\.metadata.name)
        guard let reply = try await run(step) else { return nil }
        if reply.code == 0 || reply.code == nil { trash.forget(node) }
        for name in names where reply.code == nil || reply.mentions(name) {
            for disk in records.machine(name).map(records.disks)?.values ?? [:].values { ledger.abandon(disk) }
            ledger.abandon(name)
        }
        return reply
    }
}
