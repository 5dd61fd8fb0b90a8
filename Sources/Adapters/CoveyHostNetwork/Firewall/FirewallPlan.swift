internal import CoveyModel
internal import CoveyNetwork

/// All that the firewall of an instance is to hold: a value, from which the script for `nft` is written.
struct FirewallPlan: Hashable, Sendable {
    /// A tap with its interface and its network.
    struct Machine: Hashable, Sendable {
        /// The tap's name.
        var tap: String
        /// The last six digits of the tap's name, by which its counters are called.
        var number: String
        /// The interface.
        var interface: HostedInterface
        /// The bridge of its network.
        var bridge: String
        /// What it reaches outside.
        var policy: FirewallPolicy
        /// See ``NetworkSpec/formerAddresses(of:)``.
        var formerAddresses: [IPAddress] = []
        /// See ``HostedNetwork/filtersPeers``.
        var filtersPeers: Bool = false
    }

    /// A published port that leads to a machine.
    struct Port: Hashable, Sendable {
        /// The port.
        var port: PublishedPort
        /// Where it leads to.
        var target: IPAddress
    }

    /// The names of the instance's things.
    var names: HostNames
    /// The networks with their bridges.
    var networks: [(bridge: String, network: HostedNetwork)] { bridges.map { (names.bridge($0.id), $0) } }
    /// The machines.
    var machines: [Machine] = []
    /// The ports that are held and lead to machines.
    var ports: [Port] = []
    /// The addresses of isolated VMs that sleep, and so have no tap.
    var isolatedSleepers: Set<IPAddress> = []
    /// The cluster ports; nil if there are none.
    var clusterPorts: ClusterPorts?
    /// Those of them that this node holds, and therefore forwards.
    var heldClusterPorts: Set<PortHolds.Place> = []
    /// What stays unforwarded although Covey turned forwarding on.
    var unforwarded: [UnforwardedLinks] = []
    /// The bridges of other programs.
    var hostBridges: [String] = []
    /// Whether IPv6 is carried.
    var hasIPv6: Bool
    /// The addresses of the cluster's nodes; nil on a standalone host.
    var nodes: Overlay?
    /// Nil while there is no egress proxy.
    var proxy: ProxyRouting?
    private var bridges: [HostedNetwork]

    /// The firewall of some networks, without machines.
    init(_ networks: [HostedNetwork], names: HostNames, hasIPv6: Bool) {
        bridges = networks
        self.names = names
        self.hasIPv6 = hasIPv6
    }

    /// Adds an interface with its tap, which has one of our names.
    mutating func add(_ interface: HostedInterface, tap: String) {
        guard let network = bridges.first(where: { $0.id == interface.network }), let number = names.number(tap) else {
            return
        }
        machines.append(
            Machine(
                tap: tap, number: number, interface: interface, bridge: names.bridge(network.id),
                policy: FirewallPolicy(interface.egress ?? network.spec.egress, proxiedPorts: interface.proxiedPorts),
                formerAddresses: interface.formerAddresses(on: network.spec), filtersPeers: network.filtersPeers))
    }

    /// The addresses of a machine that are carried.
    func addresses(_ machine: Machine) -> [IPAddress] {
        var all: [IPAddress] = [.v4(machine.interface.address)]
        if hasIPv6, let six = machine.interface.address6 { all.append(.v6(six)) }
        return all
    }

    /// The policy of each address, by which openings are judged.
    var policies: [IPAddress: FirewallPolicy] {
        var all: [IPAddress: FirewallPolicy] = [:]
        for machine in machines { for address in addresses(machine) { all[address] = machine.policy } }
        return all
    }

    /// All distinct policies that have rules.
    var ruled: [FirewallPolicy] {
        var seen: Set<String> = []
        return machines.map(\.policy).filter { $0.hasChain && seen.insert($0.chain).inserted }
    }

    /// The policies that divert connections to the egress proxy, by the chain that does it.
    var diverting: [String: FirewallPolicy] {
        machines.reduce(into: [:]) { all, machine in
            if let chain = machine.policy.divertChain { all[chain] = machine.policy }
        }
    }

    /// The chains of all ``PeerRules``.
    var peerChains: [String] { PeerRules.all(self).flatMap(\.frameChains) }

    /// All shapes of openings that a policy has.
    var shapes: [OpeningShape] { Set(ruled.flatMap(\.shapes)).sorted { $0.name < $1.name } }
}

/// An egress policy as the firewall has it: a chain to go to.
struct FirewallPolicy: Hashable, Sendable {
    /// The chain that judges.
    let chain: String
    /// The rules of an allow-list.
    let rules: [EgressRule]
    /// What an open policy denies, unless one of ``rules`` allows it.
    let denied: [AddressBlock]

    /// What stands beside the openings of this policy, so that another policy does not keep them.
    let mark: String
    /// The chain that diverts to the egress proxy; nil if nothing is diverted.
    let divertChain: String?
    let proxiedPorts: [UInt16]
    /// Whether it allows what no rule matches.
    let isOpen: Bool
    /// Whether ``chain`` is its own.
    let hasChain: Bool

    /// - Parameter proxiedPorts: As in ``HostedInterface``.
    init(_ policy: EgressPolicy, proxiedPorts: [UInt16]? = nil) {
        if case .except(let denied, let allowed) = policy {
            rules = allowed.map { EgressRule(target: .block($0)) }
            self.denied = denied
        } else {
            rules = policy.rules
            denied = []
        }
        isOpen = policy == .open || !denied.isEmpty
        hasChain = !rules.isEmpty || !denied.isEmpty
        let verdict = isOpen ? "pass" : "deny"
        mark = hasChain ? "p_" + Self.mark(policy.description) : verdict
        chain = isOpen || !hasChain || proxiedPorts == nil ? mark : mark + "_proxied"
        divertChain = proxiedPorts.map { "p_" + Self.mark("\(policy) \($0)") + "_divert" }
        self.proxiedPorts = proxiedPorts ?? []
    }

    /// The shapes of what its names open.
    var shapes: [OpeningShape] {
        var shapes: [OpeningShape] = []
        for rule in rules {
            let shape = OpeningShape(transport: rule.transport, ports: rule.ports, isScoped: rule.http != nil)
            switch rule.target {
            case .block: break
            case .name, .domain: if !shapes.contains(shape) { shapes.append(shape) }
            }
        }
        return shapes
    }

    /// FNV-1a of a text, 64 bits in hex.
    private static func mark(_ text: String) -> String {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        for byte in text.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
        return String(hash, radix: 16)
    }
}

/// Ports and protocol of what an answer opens; each shape has a set of its own, so that a set needs no intervals.
struct OpeningShape: Hashable, Sendable {
    /// The protocol; nil is every one.
    var transport: TransportProtocol?
    /// The ports; nil is every one.
    var ports: ClosedRange<UInt16>?
    /// Whether only the egress proxy may reach its addresses, for certain HTTP requests.
    var isScoped = false

    /// What its sets are called.
    var name: String {
        let ports = ports.map { "_\($0.lowerBound)_\($0.upperBound)" } ?? ""
        return (isScoped ? "http" : transport?.rawValue ?? "any") + ports
    }

    /// What a packet must be, before the verdict.
    var condition: String {
        let range = ports.map { $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound)" }
        return switch (transport, range) {
        case (nil, nil): ""
        case (let transport?, nil): "meta l4proto \(transport.rawValue) "
        case (nil, let range?): "meta l4proto { tcp, udp } th dport \(range) "
        case (let transport?, let range?): "\(transport.rawValue) dport \(range) "
        }
    }

    /// The set for a version's addresses.
    func set(_ address: IPAddress) -> String { (address.isVersion6 ? "o6_" : "o4_") + name }
}
