package import CoveyModel

/// A VM's cluster ports, and where they lead.
package struct ClusterPortClaim: Hashable, Codable, Sendable {
    /// Where a VM runs, as its node reports it.
    package struct Backend: Hashable, Codable, Sendable {
        /// The node.
        package var node: NodeID
        /// Whether the VM is ready and not unhealthy.
        package var isReady: Bool

        static let format = RecordFormat<Backend>("cluster-port.backend")
    }

    /// The VM.
    package var machine: MachineID
    /// Its tenant.
    package var tenant: String
    /// Its cluster ports.
    package var ports: [PublishedPort]
    /// Its first interface.
    package var interface: NetworkAttachment
    /// The service whose DNS name leads to it.
    package var service: String?
    /// Set once it leaves that service, and gets no new connections.
    package var departure: ServiceMembership.Departure?
    /// Nil while the VM does not run. Stored under a key of its own.
    package var backend: Backend?

    static let format = RecordFormat<ClusterPortClaim>("cluster-port.claim")
}

/// The claims of cluster ports. Each is written and removed in one transaction with its VM's spec.
package struct ClusterPortClaims: Sendable {
    let core: RepositoryCore

    /// All claims, with their backends.
    package func list() async throws -> Listing<ClusterPortClaim> {
        let (entries, revision) = try await core.store.list(KeySpace.clusterPorts)
        let values = Dictionary(uniqueKeysWithValues: entries.map { ($0.key, $0.value) })
        var listing = Listing<ClusterPortClaim>(items: [], setAside: [], revision: revision)
        for entry in entries where MachineID(KeySpace.last(entry.key)).map(KeySpace.clusterPortClaim) == entry.key {
            do {
                var claim = try ClusterPortClaim.format.decode(entry.value)
                claim.backend = try values[KeySpace.clusterPortBackend(claim.machine)]
                    .map(ClusterPortClaim.Backend.format.decode)
                listing.items.append(claim)
            } catch let error as CoveyError {
                listing.setAside.append(SetAside(key: entry.key, reason: error.description))
            }
        }
        return listing
    }

    /// Waits until a listing is out of date, or until a time. While there are claims, the nodes matter too.
    package func waitForChange(after listing: Listing<ClusterPortClaim>, until time: Duration, clock: StoreClock)
        async throws
    {
        try await core.store.changed(
            [KeySpace.clusterPorts] + (listing.items.isEmpty ? [] : [KeySpace.nodes, KeySpace.presences]),
            after: listing.revision, until: time, clock: clock)
    }

    /// Adds what gives a VM the cluster ports of its spec in place of `old`.
    ///
    /// Errors: ``ErrorCode/conflict`` for a port that is taken; ``ErrorCode/invalid`` for one that cannot reach the VM;
    /// ``ErrorCode/unsupported`` while a node is not upgraded.
    func change(_ old: [PublishedPort], for machine: VirtualMachine, _ draft: inout Draft) async throws {
        let (id, tenant, ports) = (machine.metadata.id, machine.metadata.tenant, machine.spec.clusterPorts)
        guard machine.spec.isBackend else {
            guard !old.isEmpty else { return }
            draft.delete(KeySpace.clusterPortClaim(id))
            return draft.delete(KeySpace.clusterPortBackend(id))
        }
        let added = ports.filter { !old.contains($0) }
        if !added.isEmpty { try await admit(added, of: machine, &draft) }
        // A dry run has no interface on a network that is still to be created.
        guard let interface = machine.spec.networks.first else { return }
        try ports.forEach { try Self.check($0, leadsTo: interface) }
        let claim = ClusterPortClaim(
            machine: id, tenant: tenant, ports: ports, interface: interface,
            service: machine.spec.service?.name, departure: machine.spec.service?.departure)
        draft.put(KeySpace.clusterPortClaim(id), try ClusterPortClaim.format.encode(claim))
    }

    /// Stores that a node sends a leaving replica no new connections; idempotent.
    package func confirmWithdrawal(of machine: MachineID, on node: NodeID) async throws {
        let key = KeySpace.withdrawal(machine, node)
        let write = Transaction(
            compares: [.absent(key), .exists(KeySpace.clusterPortClaim(machine))], success: [.put(key, [])])
        _ = try await core.settle("withdrawing vm \(machine)") { try await core.store.transact(write) }
    }

    /// Removes the confirmations for VMs that are gone.
    package func pruneWithdrawals() async throws {
        for entry in try await core.store.list(KeySpace.withdrawals).entries {
            guard let machine = KeySpace.withdrawnMachine(entry.key) else { continue }
            _ = try await core.store.transact(
                Transaction(compares: [.absent(KeySpace.owner(machine))], success: [.delete(entry.key)]))
        }
    }

    /// Stores whether a VM takes connections on a node. Writes nothing if that is unchanged.
    func report(_ machine: VirtualMachine, on node: NodeID) async throws {
        let (id, status) = (machine.metadata.id, machine.status)
        let hasRun = [.starting, .running, .paused, .unknown].contains(status.phase)
        // A connection that reaches the node of a sleeping VM wakes it.
        let isUp = (hasRun || machine.isDormant) && !machine.spec.deleting
        let isReady = machine.takesConnections
        let key = KeySpace.clusterPortBackend(id)
        let value = isUp ? try ClusterPortClaim.Backend.format.encode(.init(node: node, isReady: isReady)) : nil
        try await core.settle("publishing the cluster ports of vm \(machine.metadata.name)") {
            () async throws -> Void? in
            guard try await core.store.get(key)?.value != value else { return () }
            _ = try await core.store.transact(
                Transaction(
                    compares: [.exists(KeySpace.clusterPortClaim(id))],
                    success: [value.map { .put(key, $0) } ?? .delete(key)]))
            return ()
        }
    }

    /// The claims, and a compare that fails if another port is claimed before the draft is committed.
    func list(guarding draft: inout Draft) async throws -> [ClusterPortClaim] {
        try await expectUnchanged(KeySpace.clusterPortsVersion, &draft)
        return try await list().items
    }

    private func admit(_ ports: [PublishedPort], of machine: VirtualMachine, _ draft: inout Draft) async throws {
        let (id, tenant, nodes) = (machine.metadata.id, machine.metadata.tenant, Nodes(core: core))
        try await nodes.require(.clusterPorts)
        try await expectUnchanged(KeySpace.publishedPortsVersion, &draft)
        for claim in try await list(guarding: &draft) where claim.machine != id {
            for port in ports {
                let isTaken = claim.ports.contains {
                    $0.overlaps(port) && (claim.tenant != tenant || $0.place != port.place)
                }
                if isTaken { throw try await refusal(of: port, claim, for: tenant) }
            }
        }
        let known = Set(try await nodes.list().items.map(\.metadata.id) + [machine.status.node].compactMap(\.self))
        for node in known.sorted() {
            for port in ports { try await PortClaims(core).refuseTaken(port, node, for: tenant, except: id) }
        }
        draft.put(KeySpace.clusterPortsVersion, [])
    }

    /// The conflict with a claim. Its VM is named only to its own tenant.
    func refusal(of port: PublishedPort, _ claim: ClusterPortClaim, for tenant: String) async throws -> CoveyError {
        let own =
            claim.tenant == tenant ? ResourceReference("vm", try await Addresses(core).name(of: claim.machine)) : nil
        return CoveyError(
            .conflict,
            "port \(port.hostPort)/\(port.transport.rawValue) is a cluster port of "
                + (own?.description ?? "another tenant"),
            remedy: "choose another host port"
                + (own == nil ? "" : ", or share it with --cluster-port and the same bind address"), resource: own)
    }

    private func expectUnchanged(_ key: StoreKey, _ draft: inout Draft) async throws {
        draft.compares.append(.modRevision(key, try await core.store.get(key)?.modRevision ?? .zero))
    }

    private static func check(_ port: PublishedPort, leadsTo interface: NetworkAttachment) throws(CoveyError) {
        guard case .v6(let bind) = port.place else { return }
        guard bind != IPv6Address(high: 0, low: 1) else {
            throw CoveyError(.invalid, "cluster port \(port) cannot be bound to ::1", remedy: "bind it to 127.0.0.1")
        }
        guard interface.address6 == nil else { return }
        throw CoveyError(
            .invalid, "cluster port \(port) needs IPv6, which network \(interface.network) does not have",
            remedy: "bind it to an IPv4 address, or use a network with IPv6")
    }
}

extension MachineSpec {
    /// Whether a cluster port or a service's name leads to it, so that it has a ``ClusterPortClaim``.
    package var isBackend: Bool { !clusterPorts.isEmpty || service != nil && !networks.isEmpty }
}
