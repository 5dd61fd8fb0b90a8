internal import CoveyModel
internal import CoveyNetwork

/// Turns a VM's own egress policy into its ``HostedInterface/peerPolicy``, with addresses in place of the names of VMs.
struct PeerPolicies {
    private let network: HostedNetwork
    /// By each name that DNS gives them on the network.
    private var addresses: [String: Set<AddressBlock>] = [:]
    private var resolved: [EgressPolicy: EgressPolicy] = [:]

    /// - Parameters:
    ///   - peers: The interfaces of all VMs, on any node.
    ///   - services: The service of each replica. One that is not ready counts too, so that it can drain.
    static func apply(to state: inout NetworkState, services: [MachineID: String], peers: () -> [HostedInterface]) {
        let networks: [HostedNetwork] = state.networks
        for network in networks where network.filtersPeers {
            var names: PeerPolicies?
            for index in state.interfaces.indices {
                let interface: HostedInterface = state.interfaces[index]
                guard interface.network == network.id, !interface.isIsolated, let policy = interface.egress else {
                    continue
                }
                switch policy {
                case .open: break
                case .closed: state.interfaces[index].peerPolicy = policy
                case .except(let denied, _):
                    let own: [AddressBlock] = [network.spec.block, network.spec.block6].compactMap(\.self)
                    let deniesPeers: Bool = denied.contains { block in own.contains { $0.overlaps(block) } }
                    if deniesPeers { state.interfaces[index].peerPolicy = policy }
                case .only:
                    if names == nil { names = PeerPolicies(network, among: networks, peers(), services) }
                    state.interfaces[index].peerPolicy = names?.resolve(policy)
                }
            }
        }
    }

    private init(
        _ network: HostedNetwork, among networks: [HostedNetwork], _ peers: [HostedInterface],
        _ services: [MachineID: String]
    ) {
        self.network = network
        let shared: [NetworkID] = network.spec.isolated ? [] : networks.filter { !$0.spec.isolated }.map(\.id)
        for peer in peers where !peer.isIsolated && (peer.network == network.id || shared.contains(peer.network)) {
            let blocks: [AddressBlock] = [
                AddressBlock(.v4(peer.address), length: 32),
                peer.address6.flatMap { AddressBlock(.v6($0), length: 128) },
            ].compactMap(\.self)
            for name in names(of: peer, service: services[peer.key.machine]) {
                addresses[name.lowercased(), default: []].formUnion(blocks)
            }
        }
    }

    private func names(of peer: HostedInterface, service: String?) -> [String] {
        var names: [String] = []
        // `A.B.vm` means VM `A` of tenant `B`, so a name with dots counts only as an alias.
        let isDotted: Bool = peer.name.contains(".")
        for name in [isDotted ? nil : peer.name, service].compactMap(\.self) {
            names.append("\(name).\(peer.tenant).vm")
            if peer.tenant == network.tenant { names.append("\(name).vm") }
        }
        guard peer.network == network.id else { return names }
        let aliases: [String] = peer.aliases + (isDotted ? [peer.name] : [])
        return names + aliases + aliases.map { "\($0).vm" }
    }

    private mutating func resolve(_ policy: EgressPolicy) -> EgressPolicy {
        if let known = resolved[policy] { return known }
        var rules: [EgressRule] = []
        // Traffic between VMs does not pass the egress proxy, which alone could enforce a URL rule.
        for rule in policy.rules where rule.http == nil {
            let blocks: Set<AddressBlock> =
                switch rule.target {
                case .block(let block): [block]
                case .name(let name): addresses[name] ?? []
                case .domain: Set(addresses.filter { rule.covers($0.key) }.values.joined())
                }
            rules += blocks.sorted { $0.description < $1.description }.map {
                EgressRule(target: .block($0), ports: rule.ports, transport: rule.transport)
            }
        }
        let result: EgressPolicy = rules.isEmpty ? .closed : .only(rules)
        resolved[policy] = result
        return result
    }
}
