internal import CoveyModel
internal import CoveyNetwork

/// The rules of cluster ports (ADR 74). Only the node that a client connects to keeps state, so connections survive a
/// live migration.
struct ClusterPortRules {
    private let plan: FirewallPlan
    /// The backends of each port that this node holds.
    private let ports: [(place: PortHolds.Place, backends: [ClusterPorts.Backend])]

    init(_ plan: FirewallPlan) {
        self.plan = plan
        ports = Dictionary(grouping: plan.clusterPorts?.backends ?? []) { PortHolds.Place($0.port) }
            .filter { plan.heldClusterPorts.contains($0.key) }.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// The chain `cluster_ports`, which picks a backend, and the one that refuses connections if there is none.
    var chains: [String] {
        var (forwarded, refused): ([String], [String]) = ([], [])
        for (place, backends) in ports {
            let ip = Self.family(place.address)
            let address =
                backends.contains(where: \.port.isOnEveryAddress)
                ? "meta nfproto \(place.address.isVersion6 ? "ipv6" : "ipv4")" : "\(ip) daddr \(place.address)"
            // Without the lookup, a bind address could capture the traffic to another host.
            let match = "\(address) \(place.transport.rawValue) dport \(place.port) fib daddr type local"
            let targets = backends.filter(\.isSelected).enumerated().map {
                "\($0) : \($1.address) . \($1.port.guestPort)"
            }
            if targets.isEmpty {
                refused.append("\(match) reject" + (place.transport == .tcp ? " with tcp reset" : ""))
            } else {
                forwarded.append(
                    "\(match) dnat \(ip) addr . port to numgen random mod \(targets.count) map \(Self.set(targets))")
            }
        }
        return ["chain cluster_ports {"] + forwarded + ["}"]
            + ["chain closed_ports {", "type filter hook input priority filter; policy accept;"] + refused + ["}"]
    }

    /// Gives forwarded connections this node's relay address as their source.
    var translation: [String] {
        guard let relay = plan.clusterPorts?.relay else { return [] }
        return ports.map { place, backends in
            let ip = Self.family(place.address)
            let bind =
                backends.contains(where: \.port.isOnEveryAddress) ? "" : "ct original \(ip) daddr \(place.address) "
            return "ct status dnat meta l4proto \(place.transport.rawValue) ct original proto-dst \(place.port) "
                + "\(bind)\(ip) daddr \(Self.addresses(backends)) snat \(ip) to \(relay.address(like: place.address))"
        }
    }

    /// For the bridge table. All nodes have the gateway's MAC address, so frames cross a tunnel with the relay's.
    var frames: (prerouting: [String], input: [String], output: [String], forward: [String]) {
        var (prerouting, input, output, forward): ([String], [String], [String], [String]) = ([], [], [], [])
        guard let cluster = plan.clusterPorts else { return ([], [], [], []) }
        let peers = cluster.peers.keys.sorted { $0.mac.bits < $1.mac.bits }
        for network in cluster.networks.sorted() {
            let (tunnel, gateway) = ("\"\(plan.names.tunnel(network))\"", HostNames.mac(network))
            input.append("iifname \(tunnel) ether daddr \(gateway) accept")
            for isVersion6 in [false, true] {
                let backends = cluster.backends.filter { $0.network == network && $0.address.isVersion6 == isVersion6 }
                guard let address = backends.first?.address else { continue }
                let (ip, own) = (Self.family(address), cluster.relay.address(like: address))
                let reply = "\(ip) saddr \(Self.addresses(backends))"
                output.append("oifname \(tunnel) \(ip) saddr \(own) ether saddr set \(cluster.relay.mac) accept")
                prerouting.append(
                    "iifname \(tunnel) \(ip) daddr \(own) \(reply) ether daddr set \(gateway) meta pkttype set host")
                let macs = Dictionary(peers.map { ($0.address(like: address), $0.mac) }) { first, _ in first }
                guard !macs.isEmpty else { continue }
                let relays = Self.set(macs.values.map { "\($0)" }.sorted())
                forward += [
                    "iifname \(tunnel) ether saddr \(relays) \(ip) daddr \(Self.addresses(backends)) accept",
                    "oifname \(tunnel) ether daddr \(relays) \(reply) \(ip) daddr "
                        + "\(Self.set(macs.keys.map { "\($0)" }.sorted())) accept",
                ]
                prerouting.append(
                    "iifname \"\(plan.names.tapPrefix)*\" ether daddr \(gateway) \(reply) "
                        + "ether daddr set \(ip) daddr map \(Self.set(macs.map { "\($0) : \($1)" }.sorted()))")
            }
        }
        return (prerouting, input, output, forward)
    }

    private static func family(_ address: IPAddress) -> String { address.isVersion6 ? "ip6" : "ip" }

    private static func set(_ elements: [String]) -> String { "{ \(elements.joined(separator: ", ")) }" }

    private static func addresses(_ backends: [ClusterPorts.Backend]) -> String {
        set(Set(backends.map(\.address)).sorted().map(\.description))
    }
}

extension ClusterPorts.Relay {
    fileprivate func address(like other: IPAddress) -> IPAddress { other.isVersion6 ? .v6(address6) : .v4(address) }
}
