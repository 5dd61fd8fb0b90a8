internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories

extension NetworkController {
    /// A guest's interfaces, resolver and hosts entries; nil if its VM has no network.
    func guestNetwork(of machine: VirtualMachine, _ abilities: GuestAbilities) async throws -> GuestNetwork? {
        if let target = machine.spec.kernelSharing?.network {
            var network = try await guestNetwork(of: machines.get(target), abilities)
            network?.interfaces = []
            return network
        }
        guard !machine.spec.networks.isEmpty else { return nil }
        guard abilities.contains(.network) else {
            throw CoveyError.agentTooOld(to: "configure networks")
        }
        let specs = try await specs(of: machine)
        var network = GuestNetwork(machine.metadata.name, zip(machine.spec.networks, specs).map { ($0, $1) })
        for index in network.hosts.indices where !network.hosts[index].names.contains(machine.hostname) {
            network.hosts[index].names.insert(machine.hostname, at: 0)
        }
        for host in machine.spec.runtime?.extraHosts ?? [] {
            guard let address = host.address ?? specs.first.map({ .v4($0.gateway) }) else { continue }
            network.hosts.append(GuestHost(address, names: [host.name]))
        }
        return network
    }

    /// A VM's networks, in its order.
    private func specs(of machine: VirtualMachine) async throws -> [NetworkSpec] {
        var specs: [NetworkSpec] = []
        for id in machine.spec.networks.compactMap(\.networkID) {
            if let known = networks[id] {
                specs.append(known.spec)
            } else {
                specs.append(try await records.get(id).spec)
            }
        }
        return specs
    }
}

extension GuestNetwork {
    private static let domain = "vm"

    /// The network of a machine: the first interface leads to all that no interface reaches, and its gateway answers
    /// names.
    init(_ name: String, _ networks: [(attachment: NetworkAttachment, spec: NetworkSpec)]) {
        self.init(searchDomains: [Self.domain])
        for (index, network) in networks.enumerated() {
            guard let mac = network.attachment.mac, let address = network.attachment.address else { continue }
            let (isFirst, spec) = (index == 0, network.spec)
            var interface = GuestInterface(
                mac: mac, addresses: [GuestAddress(.v4(address), prefix: UInt8(spec.block.length))],
                gateway: isFirst ? spec.gateway : nil, mtu: spec.mtu)
            var own: [IPAddress] = [.v4(address)]
            if let six = network.attachment.address6, let block = spec.block6 {
                interface.addresses.append(GuestAddress(.v6(six), prefix: UInt8(block.length)))
                interface.gateway6 = isFirst ? spec.gateway6 : nil
                own.append(.v6(six))
            }
            // First, because the kernel prefers the newest IPv6 address as a source.
            let former = own.flatMap(spec.formerAddresses).map { GuestAddress($0.address, prefix: UInt8($0.length)) }
            interface.addresses = former + interface.addresses
            interfaces.append(interface)
            guard isFirst else { continue }
            resolvers = [.v4(spec.gateway)]
            hosts = own.map { GuestHost($0, names: ["\(name).\(Self.domain)", name]) }
        }
    }
}
