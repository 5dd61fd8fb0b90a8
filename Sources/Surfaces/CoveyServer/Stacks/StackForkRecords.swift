internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories

/// Creates the networks, empty volumes and stopped VMs of a stack's copy, and notes what each node has to copy.
struct StackForkRecords {
    private(set) var shares: [NodeID: StackForkShare] = [:]
    /// By the names of the copies.
    private(set) var machines: [String: VirtualMachine] = [:]
    /// See ``MachineOrigin/peers``.
    private(set) var addresses: [IPAddress] = []

    private let plan: StackForkPlan
    /// The copies, by their originals.
    private var networks: [NetworkID: (original: NetworkSpec, copy: Network)] = [:]
    private var volumes: [VolumeID: Metadata<Volume>] = [:]
    private var machineIDs: [MachineID: MachineID] = [:]
    private var clusterPorts: [PublishedPort: UInt16] = [:]

    private var context: ServiceContext { plan.context }
    private var repositories: Repositories { context.repositories }

    init(creating plan: StackForkPlan) async throws {
        self.plan = plan
        for network in plan.original.networks { try await add(network) }
        for volume in plan.original.volumes { try await add(volume) }
        for member in plan.members { try await add(member) }
    }

    private mutating func add(_ network: Network) async throws {
        // A member on two networks must not find the block of one among the former blocks of the other.
        let former = plan.original.networks.flatMap(\.spec.formerBlocks)
        let facts: NetworkHostFacts = try await context.networks()
        let copy = try await repositories.networks.create(
            plan.tenant, plan.request(copying: network), avoiding: facts.routed + former, from: facts.pool,
            requestID: context.requestID(""))
        networks[network.metadata.id] = (network.spec, copy)
    }

    private mutating func add(_ volume: Volume) async throws {
        guard let node = volume.status.node else { return }
        let metadata = Metadata(
            id: context.ids.next(Volume.self), name: plan.names.volume(volume.metadata.name), tenant: "\(plan.tenant)",
            labels: plan.names.labels(ofPart: volume.metadata.labels), createdAt: repositories.now())
        var spec = VolumeSpec(size: volume.spec.size, format: volume.spec.format)
        spec.isForked = true
        try await repositories.inventories.add(
            Volume(metadata: metadata, spec: spec, status: VolumeStatus(state: .building, node: node)))
        volumes[volume.metadata.id] = metadata
        shares[node, default: StackForkShare()].volumes.append(.init(original: volume.metadata.id, copy: metadata.id))
    }

    private mutating func add(_ member: ForkedMember) async throws {
        let original = member.original
        let node = original.status.node ?? context.settings.node
        let requestID = context.requestID("")
        var spec = try await spec(of: member)
        // A host outside a cluster, and a VM with a host directory, are tied to their node.
        if original.spec.placement?.nodeID != nil, original.spec.placement?.node == nil || !spec.shares.isEmpty {
            spec.placement = spec.placement ?? Placement()
            spec.placement?.nodeID = node
        }
        let made = try await MachineClaims(context: context).claiming(for: spec, in: plan.tenant, on: node) {
            try await repositories.machines.create(
                plan.tenant, name: member.name, labels: member.labels, spec: $0, node: node, requestID: requestID)
        }
        try await context.finish(made.operation, within: .seconds(600))
        let id = made.machine.metadata.id
        machines[member.name] = made.machine
        machineIDs[original.metadata.id] = id
        guard original.hasOwnDisk else { return }
        let template = member.keepsMemory ? context.ids.next(ForkTemplate.self) : nil
        shares[node, default: StackForkShare()].machines.append(
            .init(original: original.metadata.id, copy: id, template: template))
    }

    private mutating func spec(of member: ForkedMember) async throws -> MachineSpec {
        let changed = CoveyError(.conflict, "stack \(plan.original.name) has changed meanwhile", remedy: "try again")
        var spec = member.spec
        spec.annotations = try plan.names.annotations(spec.annotations)
        for (index, old) in member.original.spec.networks.enumerated() {
            guard let (network, copy) = old.networkID.flatMap({ networks[$0] }) else { throw changed }
            var attachment = network.attachment(like: old, on: copy)
            attachment.aliases = spec.networks[index].aliases
            spec.networks[index] = attachment
            let own = [old.address.map(IPAddress.v4), old.address6.map(IPAddress.v6)].compactMap(\.self)
            addresses += own + own.flatMap(network.formerAddresses).map(\.address)
        }
        for (index, mount) in spec.volumes.enumerated() {
            guard let copy = mount.volumeID.flatMap({ volumes[$0] }) else { throw changed }
            spec.volumes[index].volume = copy.name
            spec.volumes[index].volumeID = copy.id
        }
        for namespace in [\KernelSharing.network, \.ipc, \.pid] {
            guard let old = spec.runtime?.kernelSharing?[keyPath: namespace] else { continue }
            guard let id = machineIDs[old] else {
                throw CoveyError(
                    .unsupported, "vm \(member.original.metadata.name) joins a namespace of a VM outside its stack")
            }
            spec.runtime?.kernelSharing?[keyPath: namespace] = id
        }
        for (index, port) in spec.clusterPorts.enumerated() {
            spec.clusterPorts[index].hostPort = try await clusterPort(replacing: port)
        }
        return spec
    }

    private mutating func clusterPort(replacing port: PublishedPort) async throws -> UInt16 {
        var free = port
        free.guestPort = 0
        if let known = clusterPorts[free] { return known }
        let key = free
        free.hostPort = 0
        // The VMs of one tenant share a cluster port if they have the same.
        let taken =
            try await repositories.clusterPorts.list().items.flatMap(\.ports).map(\.hostPort) + clusterPorts.values
        for _ in 0..<64 {
            let chosen = try await MachineClaims(context: context).choosingFree([free], on: nil)[0].hostPort
            guard !taken.contains(chosen) else { continue }
            clusterPorts[key] = chosen
            return chosen
        }
        throw CoveyError(.exhausted, "found no free cluster port", remedy: "omit --keep cluster-ports")
    }
}
