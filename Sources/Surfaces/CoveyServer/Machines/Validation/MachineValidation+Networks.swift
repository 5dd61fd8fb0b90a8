internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories

extension MachineValidation {
    /// Whether these can be a machine's networks.
    func check(networks: [NetworkAttachment]) throws(CoveyError) {
        guard networks.count <= Networks.interfaceLimit else {
            throw CoveyError(
                .invalid, "too many networks (\(networks.count))",
                remedy: "use at most \(Networks.interfaceLimit)")
        }
        var names: Set<String> = []
        for attachment in networks {
            guard !attachment.network.isEmpty else { throw CoveyError(.invalid, "a network has no name") }
            guard attachment.aliases.count <= 32, attachment.aliases.allSatisfy({ DomainName.isValid("\($0).vm") })
            else {
                throw CoveyError(
                    .invalid, "the aliases on network \(attachment.network) are not valid",
                    remedy: "use at most 32 DNS names, with up to 63 letters, digits, - and _ between dots")
            }
            guard names.insert(attachment.network).inserted else {
                throw MachineValidation.twice(network: attachment.network)
            }
        }
    }

    /// Errors: ``ErrorCode/unsupported`` for a restriction of traffic that passes another VM's interfaces.
    func checkNetworkIsOwn(of machine: VirtualMachine, for change: MachineChange) throws(CoveyError) {
        guard let owner = machine.spec.runtime?.kernelSharing?.network else { return }
        let setsPolicy: Bool = if case .policy = change.egress { true } else { false }
        guard setsPolicy || (change.networkLimit ?? TrafficLimit()) != TrafficLimit() else { return }
        let option: String = setsPolicy ? "--egress" : "--network-limit"
        throw CoveyError(
            .unsupported, "vm \(machine.metadata.name) uses another container's network, so it cannot have \(option)",
            remedy: "restrict that container, which covers both: covey vm set \(owner) \(option) VALUE",
            resource: ResourceReference("vm", machine.metadata.name))
    }

    static func twice(network: String) -> CoveyError {
        CoveyError(.invalid, "network \(network) is specified twice", remedy: "specify each network once")
    }
}

extension ServiceContext {
    /// What the node can do for networks. Errors: ``ErrorCode/unsupported`` with its reasons where it carries none.
    func networks() async throws -> NetworkHostFacts {
        let facts = try await networkFacts()
        if facts.available { return facts }
        let reason = facts.problems.isEmpty ? "no reason reported" : facts.problems.joined(separator: "; ")
        throw CoveyError(
            .unsupported,
            "networking is unavailable on this host: \(reason)",
            remedy: "run covey doctor for details, or create VMs with --network none")
    }

    /// What the node can do for networks.
    func networkFacts() async throws -> NetworkHostFacts {
        let node = settings.node
        return try await bounded("checking the node's network support") { try await $0.networkFacts(on: node) }
    }
}

extension MachineResolution {
    /// The interfaces that a request means: the tenant's default network, where it names none and the node can.
    func networks(_ request: MachineRequest, tenant: Tenant) async throws -> [NetworkAttachment] {
        guard let asked = request.networks else {
            let isOptional = request.ports.isEmpty && request.clusterPorts.isEmpty
            let facts = try await isOptional ? context.networkFacts() : context.networks()
            guard facts.available else { return [] }
            let network = try await defaultNetwork(tenant, facts)
            return [NetworkAttachment(network: Networks.defaultName, networkID: network?.metadata.id)]
        }
        return try await networks(asked, tenant: tenant)
    }

    /// The networks that names mean.
    func networks(_ asked: [NetworkAttachment], tenant: Tenant) async throws -> [NetworkAttachment] {
        guard !asked.isEmpty else { return [] }
        let facts = try await context.networks()
        var found: [NetworkAttachment] = []
        for var attachment in asked {
            let network = try await network(attachment.network, tenant, facts)
            if let network, found.contains(where: { $0.networkID == network.metadata.id }) {
                throw MachineValidation.twice(network: network.metadata.name)
            }
            attachment.networkID = network?.metadata.id
            found.append(attachment)
        }
        return found
    }

    private func network(_ name: String, _ tenant: Tenant, _ facts: NetworkHostFacts) async throws -> Network? {
        if name == Networks.defaultName { return try await defaultNetwork(tenant, facts) }
        return try await context.repositories.networks.named(name, tenant)
    }

    /// The tenant's default network, which is made where it is not there; nil for a dry run.
    private func defaultNetwork(_ tenant: Tenant, _ facts: NetworkHostFacts) async throws -> Network? {
        let networks = context.repositories.networks
        guard dryRun else {
            return try await networks.ensureDefault(
                tenant, avoiding: facts.routed, from: facts.pool, withIPv6: facts.hasIPv6)
        }
        do { return try await networks.get(tenant, Networks.defaultName) } catch let error as CoveyError
            where error.code == .notFound
        { return nil }
    }

    /// Errors: ``ErrorCode/conflict`` naming the program of the host that has one of the ports.
    ///
    /// - Parameter node: Whose ports they are; nil is this daemon's node. Errors: ``ErrorCode/unavailable`` for another.
    func checkFree(_ published: [PublishedPort], cluster: [PublishedPort], on node: NodeID? = nil) async throws {
        // A cluster port's address need not be this node's.
        let ports = published + cluster.filter { $0.bind == nil || $0.isOnEveryAddress }
        guard !ports.isEmpty else { return }
        let node = node ?? context.settings.node
        // Of those that a machine publishes the store says whose they are, or that the request is a repeat.
        let claimed = try await context.repositories.machines.claimed(ports, on: node)
        let open = ports.filter { !claimed.contains($0) }
        guard !open.isEmpty else { return }
        let holders = try await context.bounded("checking host ports") { try await $0.portHolders(on: node, open) }
        guard let holder = holders.first else { return }
        let seesHost = Caller.acting.may(Permission(.node, .read), in: nil)
        let program = (seesHost ? holder.program : nil) ?? "another process"
        let pid = (seesHost ? holder.pid : nil).map { " (pid \($0))" } ?? ""
        throw CoveyError(
            .conflict,
            "port \(holder.port.hostPort)/\(holder.port.transport.rawValue) on \(holder.port.place) is in use "
                + "by \(program)\(pid)",
            remedy: "stop that process, or choose another host port",
            resource: ResourceReference("port", holder.port.description))
    }
}

extension Networks {
    /// A network as a caller names it.
    func named(_ name: String, _ tenant: Tenant) async throws -> Network {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a network") }
        do {
            return try await get(tenant, name)
        } catch let error as CoveyError where error.code == .notFound {
            let remedy =
                switch name {
                case "host": "a VM cannot share the host's network; omit --network, and publish ports with -p"
                case "bridge": "Docker's bridge network is named default here; omit --network"
                case _: "list networks with covey network ls, or create it: covey network create \(name)"
                }
            throw CoveyError.notFound("network", name, remedy: remedy)
        }
    }
}
