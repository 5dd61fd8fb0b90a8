internal import CoveyModel
internal import CoveyNetwork

/// The part of a ``FirewallPlan`` that decides which flows may continue.
struct FlowPlan: Sendable {
    /// The networks, including those whose bridges could not be set up.
    let networks: [HostedNetwork]
    /// Where ports lead.
    let routes: PortRoutes
    /// The addresses of the VMs that have cluster ports, on any node.
    let backends: Set<IPAddress>
    /// The VMs of this host, by address.
    let owners: [IPAddress: FlowHistory.Owner]
    /// The ports at which the egress proxy alone decides what a connection may reach.
    let forwardPorts: [UInt16]

    /// Extracts it from the plan of some networks.
    ///
    /// - Parameter sleepers: They keep their flows, such as the one that wakes them.
    init(_ plan: FirewallPlan, networks: [HostedNetwork], sleepers: [HostedInterface] = []) {
        self.networks = networks
        routes = PortRoutes(plan)
        forwardPorts = plan.proxy?.all.compactMap(\.forward) ?? []
        backends = Set(plan.clusterPorts?.backends.map(\.address) ?? [])
        var owners: [IPAddress: FlowHistory.Owner] = [:]
        for interface in sleepers + plan.machines.map(\.interface) {
            guard let network = networks.first(where: { $0.id == interface.network }) else { continue }
            var policy: EgressPolicy = interface.egress ?? network.spec.egress
            if case .only(let rules) = policy, let peers = interface.peerPolicy {
                policy = .only(rules + peers.rules.filter { !rules.contains($0) })
            }
            let owner = FlowHistory.Owner(key: interface.key, policy: policy)
            for address in interface.addresses where plan.hasIPv6 || !address.isVersion6 { owners[address] = owner }
        }
        self.owners = owners
    }

    /// The network that an address is in; nil for any other address.
    func network(of address: IPAddress) -> HostedNetwork? {
        networks.first { $0.spec.block.contains(address) || $0.spec.block6?.contains(address) == true }
    }

    /// Whether the change from an earlier plan can end a flow. The start or stop of a VM without ports cannot.
    func mayEndFlows(of earlier: FlowPlan, _ history: FlowHistory) -> Bool {
        networks != earlier.networks || routes != earlier.routes || backends != earlier.backends
            || owners.contains { history.owners[$0.key, default: $0.value] != $0.value }
    }
}
