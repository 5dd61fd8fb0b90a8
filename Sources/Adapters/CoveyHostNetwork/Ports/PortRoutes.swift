internal import CoveyModel
internal import CoveyNetwork

/// Where the published ports and cluster ports of this host lead new flows.
struct PortRoutes: Hashable, Sendable {
    /// Where one port leads.
    struct Route: Hashable, Sendable {
        /// Empty for a cluster port without a running VM.
        var targets: Set<Flow.End> = []
        /// Whether flows get the node's relay address as their source.
        var isRelayed: Bool
    }

    /// The route of each port that is held.
    private(set) var all: [PortHolds.Place: Route] = [:]

    /// The routes that a plan's rules implement.
    init(_ plan: FirewallPlan) {
        for published in plan.ports {
            let target = Flow.End(address: published.target, port: published.port.guestPort)
            all[PortHolds.Place(published.port)] = Route(targets: [target], isRelayed: false)
        }
        for backend in plan.clusterPorts?.backends ?? [] {
            let place = PortHolds.Place(backend.port)
            guard plan.heldClusterPorts.contains(place) else { continue }
            let targets = backend.isSelected ? [Flow.End(address: backend.address, port: backend.port.guestPort)] : []
            all[place, default: Route(isRelayed: true)].targets.formUnion(targets)
        }
    }

    /// The route of packets to an address and port of this host; nil if the port is not Covey's.
    func route(to end: Flow.End, _ transport: TransportProtocol) -> Route? {
        let wildcard: IPAddress = end.address.isVersion6 ? .v6(IPv6Address(high: 0, low: 0)) : .v4(IPv4Address(bits: 0))
        func route(_ bind: IPAddress) -> Route? {
            all[PortHolds.Place(PublishedPort(bind: bind, hostPort: end.port, guestPort: 0, transport: transport))]
        }
        return route(end.address) ?? route(wildcard)
    }

    /// The UDP ports that other hosts can reach, and the VMs that may send from them.
    var reservations: [FirewallElement] {
        all.filter { $0.key.transport == .udp && !$0.key.address.isLoopback4 }.flatMap { place, route in
            let version = place.address.isVersion6 ? "6" : "4"
            let owners = route.targets.filter { $0.port == place.port }.map {
                FirewallElement(
                    family: .routed, set: "udp_owners" + version, key: [.address($0.address), .port($0.port)])
            }
            return owners + [FirewallElement(family: .routed, set: "udp_ports" + version, key: [.port(place.port)])]
        }
    }
}

extension IPAddress {
    /// Whether it is in 127.0.0.0/8.
    var isLoopback4: Bool {
        switch self {
        case .v4(let four): four.isLoopback
        case .v6: false
        }
    }
}
