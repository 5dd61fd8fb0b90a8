internal import CoveyModel

/// Ports of a node that lead to machines: keys that are taken and given back with the machine.
struct PortClaims: Sendable {
    let core: RepositoryCore

    init(_ core: RepositoryCore) { self.core = core }

    /// Adds what lets a machine publish other ports than it does.
    /// Errors: ``ErrorCode/invalid`` for more than a transaction holds, or two that overlap; ``ErrorCode/conflict``
    /// where a machine has one already.
    func change(
        _ old: [PublishedPort], to new: [PublishedPort], of machine: MachineID, in tenant: String, on node: NodeID,
        _ draft: inout Draft
    ) async throws {
        try PublishedPort.check(new)
        let (before, after) = (Set(old.map { KeySpace.port(node, $0) }), Set(new.map { KeySpace.port(node, $0) }))
        for key in before.subtracting(after).sorted() { draft.delete(key) }
        let added = new.filter { !before.contains(KeySpace.port(node, $0)) }
        guard !added.isEmpty else { return }
        let cluster = ClusterPortClaims(core: core)
        let claims = try await cluster.list(guarding: &draft).filter { $0.machine != machine }
        draft.put(KeySpace.publishedPortsVersion, [])
        for port in added {
            if let claim = claims.first(where: { $0.ports.contains(where: port.overlaps) }) {
                throw try await cluster.refusal(of: port, claim, for: tenant)
            }
            try await refuseTaken(port, node, for: tenant)
            let key = KeySpace.port(node, port)
            draft.compares.append(
                port.isOnEveryAddress
                    ? .prefixEmpty(KeySpace.ports(node, port)) : .absent(KeySpace.portOnEveryAddress(node, port)))
            if port.isOnEveryAddress {
                draft.put(key, Array(machine.description.utf8))
            } else {
                draft.create(key, Array(machine.description.utf8))
            }
        }
    }

    /// Those of the ports that a machine has already, or one that cannot be had beside it.
    func claimed(_ ports: [PublishedPort], on node: NodeID) async throws -> Set<PublishedPort> {
        let cluster = try await ClusterPortClaims(core: core).list().items.flatMap(\.ports)
        var claimed = Set(ports.filter { cluster.contains(where: $0.overlaps) })
        for port in ports {
            for entry in try await core.store.list(KeySpace.ports(node, port)).entries
            where excludes(entry.key, port, node) { claimed.insert(port) }
        }
        return claimed
    }

    func holders(of ports: [PublishedPort], on node: NodeID) async throws -> Set<MachineID> {
        var holders: Set<MachineID> = []
        for port in ports {
            let entries = try await core.store.list(KeySpace.ports(node, port)).entries
            holders.formUnion(entries.filter { excludes($0.key, port, node) }.compactMap { MachineID($0.text) })
        }
        return holders
    }

    /// Whether a claim keeps a port of the same version from being had.
    private func excludes(_ claim: StoreKey, _ port: PublishedPort, _ node: NodeID) -> Bool {
        port.isOnEveryAddress || claim == KeySpace.portOnEveryAddress(node, port) || claim == KeySpace.port(node, port)
    }

    /// Errors: ``ErrorCode/conflict`` if a VM of the node, other than `machine`, publishes the port.
    func refuseTaken(_ port: PublishedPort, _ node: NodeID, for tenant: String, except machine: MachineID? = nil)
        async throws
    {
        for entry in try await core.store.list(KeySpace.ports(node, port)).entries {
            guard excludes(entry.key, port, node) else { continue }
            let holder = MachineID(String(decoding: entry.value, as: UTF8.self))
            if let holder, holder == machine { continue }
            var own: ResourceReference?
            if let holder, try await ResourceTable<VirtualMachine>(core: core).owner(holder) == tenant {
                own = ResourceReference("vm", try await Addresses(core).name(of: holder))
            }
            let place = entry.key.text.split(separator: "/").last.map { $0 == "any" ? "every address" : String($0) }
            throw CoveyError(
                .conflict,
                "port \(port.hostPort)/\(port.transport.rawValue) on \(place ?? "this host") is published by "
                    + (own?.description ?? "another tenant"), remedy: "choose another host port", resource: own)
        }
    }
}
