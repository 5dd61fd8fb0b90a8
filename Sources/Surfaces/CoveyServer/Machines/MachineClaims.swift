internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories

/// Chooses free host ports, and passes ports and volumes between VMs that claim them at their start.
///
/// A spec's `ports` and `volumes` are always what the VM holds, so the store's checks keep each to one VM, or
/// to VMs that can share a kernel.
struct MachineClaims: Sendable {
    private static let attempts = 64
    private static let races = 8

    let context: ServiceContext

    private var machines: Machines { context.repositories.machines }

    /// Replaces each host port 0. For a VM without a node yet (nil), the port is free on all.
    func choosingFree(_ ports: [PublishedPort], on node: NodeID?) async throws -> [PublishedPort] {
        guard ports.contains(where: { $0.hostPort == 0 }) else { return ports }
        let nodes = try await candidates(node)
        var chosen = ports
        for index in ports.indices where ports[index].hostPort == 0 {
            var port = ports[index]
            for _ in 0..<Self.attempts where chosen[index].hostPort == 0 {
                port.hostPort = .random(in: Permission.tenantPorts)
                if !chosen.contains(where: port.overlaps), try await taken([port], on: nodes).isEmpty {
                    chosen[index] = port
                }
            }
            guard chosen[index].hostPort != 0 else {
                throw CoveyError(.exhausted, "found no free host port", remedy: "name one: -p HOST:\(port.guestPort)")
            }
        }
        return chosen
    }

    /// The spec of a new VM, with chosen ports. One that claims at its start leaves what others have, or takes it now.
    func settled(_ requested: MachineSpec, in tenant: Tenant, on node: NodeID?, dryRun: Bool) async throws
        -> MachineSpec
    {
        var spec = requested
        spec.ports = try await choosingFree(spec.ports, on: node)
        guard spec.claimsAtStart else { return spec }
        let ports = try await taken(spec.ports, on: candidates(node))
        var volumes: [VolumeMount] = []
        for mount in spec.volumes where try await !rivals(of: mount).isEmpty { volumes.append(mount) }
        spec.unclaim(ports: ports.contains, volumes: volumes.contains)
        guard spec.wanted != .stopped, !dryRun else { return spec }
        try await makeRoom(for: spec, in: "\(tenant)", on: node)
        spec.claimAll()
        return spec
    }

    /// Calls `create` with the settled spec, and again while a concurrent request has taken a port or volume first.
    func claiming<T>(
        for requested: MachineSpec, in tenant: Tenant, on node: NodeID?, create: (MachineSpec) async throws -> T
    ) async throws -> T {
        var spec = try await settled(requested, in: tenant, on: node, dryRun: false)
        for _ in 0..<Self.races {
            do { return try await create(spec) } catch let error as CoveyError where error.code == .conflict {
                let next = try await settled(requested, in: tenant, on: node, dryRun: false)
                guard next != spec else { throw error }
                spec = next
            }
        }
        return try await create(spec)
    }

    /// Takes what a VM has yet to claim from the stopped VMs of its tenant that yield it.
    func makeRoom(for spec: MachineSpec, in tenant: String, on node: NodeID?, sparing own: MachineID? = nil)
        async throws
    {
        guard spec.hasUnclaimed else { return }
        var holders: Set<MachineID> = []
        for node in try await candidates(node) {
            holders.formUnion(try await machines.holders(of: spec.unclaimedPorts, on: node))
        }
        for mount in spec.unclaimedVolumes { holders.formUnion(try await rivals(of: mount)) }
        for holder in holders.sorted() where holder != own {
            _ = try await ifFound {
                try await machines.change(holder, requestID: context.requestID(""), parameters: "yield") { other in
                    guard other.metadata.tenant == tenant, other.yieldsClaims else { return }
                    other.spec.wanted = .stopped
                    other.spec.unclaim(
                        ports: { spec.unclaimedPorts.contains(where: $0.overlaps) },
                        volumes: { spec.unclaimedVolumes.map(\.volumeID).contains($0.volumeID) })
                }
            }
        }
    }

    /// Takes a VM's volumes from the stopped VMs that have shared its kernel, so that they can move with it.
    func makeSoleHolder(_ machine: VirtualMachine) async throws {
        guard machine.spec.kernelSharing != nil else { return }
        var spec = machine.spec
        spec.unclaimedPorts = []
        spec.unclaimedVolumes = spec.volumes
        try await makeRoom(
            for: spec, in: machine.metadata.tenant, on: machine.status.node, sparing: machine.metadata.id)
    }

    /// Another node with a VM that it shares a volume with, directly or through others; nil if none has gone ahead.
    func nodeOfPeers(of machine: VirtualMachine) async throws -> NodeID? {
        var volumes = Set(machine.spec.declaredVolumes.map(\.volumeID))
        guard machine.spec.kernelSharing != nil, !volumes.isEmpty else { return nil }
        var rest = try await machines.list(Tenant(machine.metadata.tenant)).items
        while let index = rest.firstIndex(where: { !volumes.isDisjoint(with: $0.spec.declaredVolumes.map(\.volumeID)) })
        {
            let peer = rest.remove(at: index)
            if let node = peer.status.node, node != machine.status.node { return node }
            volumes.formUnion(peer.spec.declaredVolumes.map(\.volumeID))
        }
        return nil
    }

    /// The VMs whose use of a volume rules this mount out.
    private func rivals(of mount: VolumeMount) async throws -> [MachineID] {
        guard let id = mount.volumeID else { return [] }
        return try await context.repositories.volumes.get(id).spec.attachments.filter {
            !$0.readOnly || !mount.readOnly
        }.map(\.machine)
    }

    private func candidates(_ node: NodeID?) async throws -> [NodeID] {
        if let node { [node] } else { try await context.repositories.nodes.list().items.map(\.metadata.id) }
    }

    /// The ports that a VM of these nodes, or a process of this host, has.
    private func taken(_ ports: [PublishedPort], on nodes: [NodeID]) async throws -> Set<PublishedPort> {
        var taken: Set<PublishedPort> = []
        for node in nodes where !ports.isEmpty {
            taken.formUnion(try await machines.claimed(ports, on: node))
            guard node == context.settings.node else { continue }
            let holders = try await context.bounded("checking host ports") { try await $0.portHolders(on: node, ports) }
            taken.formUnion(holders.map(\.port))
        }
        return taken
    }
}
