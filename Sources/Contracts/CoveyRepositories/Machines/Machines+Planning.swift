package import CoveyModel

extension Machines {
    /// The machine that ``create(_:name:labels:spec:node:ttl:requestID:kind:)`` would make; nothing is written.
    ///
    /// A network without an id is one that is still to be made. Which free addresses the machine would get is not said:
    /// others may have them by then.
    ///
    /// - Throws: ``ErrorCode/conflict``, ``ErrorCode/invalid`` and ``ErrorCode/exhausted`` as the creation does.
    package func plan(
        _ tenant: Tenant, name: String, labels: [String: String] = [:], spec: MachineSpec, node: NodeID?,
        ttl: Duration? = nil
    ) async throws -> VirtualMachine {
        let machine = try make(tenant, name, labels, spec, node, ttl)
        let holder = try await core.store.get(KeySpace.name(.machine, machine.metadata.tenant, name))
        guard holder == nil else { throw table.nameTaken(name) }
        var claimant = machine
        claimant.spec.networks.removeAll { $0.networkID == nil }
        var draft = Draft()
        try await claim(for: &claimant, on: node, &draft)
        guard let node else { return machine }
        let used = try await core.store.list(KeySpace.uids(node)).entries.count
        guard used < Machines.slotsPerNode else { throw Machines.full(node) }
        try await PortClaims(core).change(
            [], to: spec.ports, of: machine.metadata.id, in: machine.metadata.tenant, on: node, &draft)
        return machine
    }

    /// A new machine, before it has anything. Errors: ``ErrorCode/invalid`` for a bad name.
    func make(
        _ tenant: Tenant, _ name: String, _ labels: [String: String], _ spec: MachineSpec, _ node: NodeID?,
        _ ttl: Duration?
    ) throws(CoveyError) -> VirtualMachine {
        try Names.check(name, kind: "vm")
        let metadata = Metadata(
            id: core.ids.next(VirtualMachine.self), name: name, tenant: tenant.description, labels: labels,
            createdAt: core.now())
        var spec = spec
        if let ttl { spec.setTTL(ttl, at: metadata.createdAt) }
        var status = MachineStatus()
        status.node = node
        return VirtualMachine(metadata: metadata, spec: spec, status: status)
    }

    /// Adds what a new machine needs of others: its image, its source, volumes and addresses. Completes it with
    /// what it gets.
    func claim(for machine: inout VirtualMachine, on node: NodeID?, _ draft: inout Draft) async throws {
        let metadata = machine.metadata
        if let image = machine.spec.imageID { try await Images(core).expectKept(image, &draft) }
        if let source = machine.spec.source {
            let loaded = try await table.load(source.machine)
            try MachineClone.check(loaded.resource)
            draft.expect(loaded.statusEntry)
        }
        for mount in machine.spec.volumes {
            try await Volumes(core).give(mount, to: metadata.id, machine.spec, name: metadata.name, node: node, &draft)
        }
        machine = try await Volumes(core).passProtection(from: nil, to: machine, &draft) ?? machine
        try await Addresses(core).change([], to: &machine.spec.networks, of: metadata, &draft)
        try await ClusterPortClaims(core: core).change([], for: machine, &draft)
        machine.status.show(machine.spec)
    }
}
