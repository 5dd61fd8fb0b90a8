internal import CoveyModel
internal import CoveyNetwork

/// The rules themselves. What names none of our links is never looked at; what comes from a link of ours that the sets
/// do not know is dropped, so that nothing passes before the firewall knows it, and nothing that it has forgotten.
enum FirewallRules {
    /// The chains of the routed table.
    static func routed(_ plan: FirewallPlan) -> [String] {
        let ours = "\"\(plan.names.bridgePrefix)*\""
        let clusterPorts = ClusterPortRules(plan)
        let proxy = ProxyRules(plan: plan, ours: ours)
        var translated = clusterPorts.chains + ports() + translation(ours, clusterPorts) + proxy.chains
        translated += PeerRules.routed(plan, ours)
        return forwarding(ours) + policies(plan, ours) + toHost(ours) + translated
            + unforwarded(plan) + restrictions(plan, ours) + formerBlocks(plan)
            + (plan.nodes.map { cluster($0, ours) } ?? [])
    }

    /// Drops what the host routes between its own links only because Covey turned forwarding on.
    private static func unforwarded(_ plan: FirewallPlan) -> [String] {
        func list(_ links: [String]) -> String { "{ \(links.map { "\"\($0)\"" }.joined(separator: ", ")) }" }
        func rules(_ links: UnforwardedLinks) -> [String] {
            var rules = links.from.isEmpty ? [] : ["iifname \(list(links.from)) oifname \(list(links.to)) drop"]
            guard links.coversNewLinks else { return rules }
            let forwarding = links.to.filter { !links.from.contains($0) }
            if !forwarding.isEmpty { rules.append("iifname \(list(forwarding)) accept") }
            // A new bridge is ours, or that of a program such as Docker, which would have turned forwarding on itself.
            let known = list(["lo"] + links.to)
            return rules + ["iif", "oif"].map { "meta \($0)kind \"bridge\" \($0)name != \(known) accept" } + ["drop"]
        }
        // With br_netfilter, frames that a bridge switches pass this hook too.
        let switched = plan.hostBridges.filter { bridge in plan.unforwarded.contains { $0.from.contains(bridge) } }
            .map { "iifname \(list([$0])) oifname \(list([$0])) accept" }
        let routed = plan.unforwarded.flatMap { links in
            rules(links).map { "meta nfproto \(links.isVersion6 ? "ipv6" : "ipv4") \($0)" }
        }
        return ["chain unforwarded {", "type filter hook forward priority filter; policy accept;"] + switched + routed
            + ["}"]
    }

    /// Keeps the networks of restricted tenants from private addresses. A chain of its own comes before the egress
    /// policies, which tenants write, and also ends connections that are open.
    private static func restrictions(_ plan: FirewallPlan, _ ours: String) -> [String] {
        func rules(_ bridges: [String], _ blocks: [AddressBlock], _ verdict: String) -> [String] {
            let from = "iifname { \(bridges.map { "\"\($0)\"" }.joined(separator: ", ")) }"
            return bridges.isEmpty
                ? [] : blocks.map { "\(from) \($0.address.isVersion6 ? "ip6" : "ip") daddr \($0) \(verdict)" }
        }
        let restricted = plan.networks.filter { $0.network.reach != nil }
        guard !restricted.isEmpty else { return [] }
        return ["chain restricted {", "type filter hook forward priority -2; policy accept;"]
            + ["iifname != \(ours) accept", "oifname \(ours) accept", "ct direction reply accept"]
            + restricted.flatMap { rules([$0.bridge], $0.network.reach?.allowed ?? [], "accept") }
            + rules(restricted.map(\.bridge), AddressPolicy.privateBlocks, "goto deny") + ["}"]
    }

    /// Keeps the former addresses of a stack's copy on its bridge. Tracked, its packets would pass for the original's.
    private static func formerBlocks(_ plan: FirewallPlan) -> [String] {
        var untracked: [String] = []
        var input: [String] = []
        var forward: [String] = []
        for (bridge, network) in plan.networks {
            for block in network.spec.formerBlocks {
                let from = "iifname \"\(bridge)\" \(block.address.isVersion6 ? "ip6" : "ip")"
                let out = "oifname != \"\(bridge)\""
                untracked.append("\(from) saddr \(block) notrack")
                input.append("\(from) saddr \(block) drop")
                forward += ["\(from) saddr \(block) \(out) drop", "\(from) daddr \(block) \(out) goto deny"]
            }
        }
        guard !untracked.isEmpty else { return [] }
        let chains = [("prerouting", "raw", untracked), ("input", "-3", input), ("forward", "-3", forward)]
        return chains.flatMap { hook, priority, rules in
            ["chain former_\(hook) {", "type filter hook \(hook) priority \(priority); policy accept;"] + rules + ["}"]
        }
    }

    /// A VM's packets leave with its node's address. If they reached another node, they could pass for tunnel packets.
    private static func cluster(_ nodes: Overlay, _ ours: String) -> [String] {
        func match(_ field: String, _ addresses: [IPAddress]) -> [String] {
            Dictionary(grouping: addresses, by: \.isVersion6).sorted { !$0.key && $1.key }.map { isVersion6, group in
                "\(isVersion6 ? "ip6" : "ip") \(field) { \(group.map(\.description).joined(separator: ", ")) }"
            }
        }
        let tunnel = "udp dport \(Overlay.port)"
        let senders = match("saddr", nodes.peers.filter { $0.isVersion6 == nodes.local.isVersion6 })
        return ["chain to_nodes {", "type filter hook forward priority -1; policy accept;"]
            + match("daddr", nodes.peers).map { "iifname \(ours) ct direction original \($0) goto deny" } + ["}"]
            + ["chain tunnels {", "type filter hook input priority -1; policy accept;"]
            + senders.map { "\(tunnel) iifname != \(ours) \($0) \(match("daddr", [nodes.local])[0]) return" }
            + ["\(tunnel) drop", "}"]
            // After the host's own filters, so that the answer to a ``PeerProbe`` shows that it has passed them.
            + ["chain probes {", "type filter hook input priority 200; policy accept;"]
            + ["icmp type prot-unreachable", "icmpv6 type addr-unreachable"].map {
                "\(tunnel) @th,64,8 0 reject with \($0)"
            } + ["}"]
    }

    /// Every node has the same gateway, so a tunnel carries only frames between VMs, and those of cluster ports.
    private static func tunnels(_ plan: FirewallPlan) -> [String] {
        let (ours, relayed) = ("\"\(plan.names.tunnelPrefix)*\"", ClusterPortRules(plan).frames)
        func chain(_ name: String, _ hook: String, _ rules: [String]) -> [String] {
            ["chain \(name) {", "type filter hook \(hook); policy accept;"] + rules + ["}"]
        }
        // After the check for forged sources, and before br_netfilter.
        return chain("relay", "prerouting priority -290", relayed.prerouting)
            + chain("from_tunnel", "input priority 0", relayed.input + ["iifname \(ours) drop"])
            + chain("to_tunnel", "output priority 0", relayed.output + ["oifname \(ours) drop"])
    }

    private static func forwarding(_ ours: String) -> [String] {
        [
            // Before connections are tracked: replies to loopback are still addressed to the gateway here.
            "chain before {", "type filter hook prerouting priority raw; policy accept;",
            "iifname \(ours) meta mark \(PeerRules.mark) goto deny",
            "iifname \(ours) ip daddr 127.0.0.0/8 drop",
            "iifname \(ours) ip saddr 127.0.0.0/8 drop",
            "iifname != \"lo\" iifname != \(ours) ip saddr @blocks4 drop",
            "iifname != \"lo\" iifname != \(ours) ip6 saddr @blocks6 drop",
            "}",
            "chain forward {", "type filter hook forward priority filter; policy accept;",
            "iifname \(ours) goto from_machine",
            "oifname \(ours) goto to_machine",
            "}",
            // A VM can reach its own network by way of the gateway, which the bridge does not see as forwarding.
            "chain isolation {",
            "ip saddr @isolated4 ip daddr @blocks4 goto deny", "ip daddr @isolated4 ip saddr @blocks4 goto deny",
            "ip6 saddr @isolated6 ip6 daddr @blocks6 goto deny", "ip6 daddr @isolated6 ip6 saddr @blocks6 goto deny",
            "}",
            "chain from_machine {",
            "oifname \(ours) jump isolation",
            // Frames between machines of one network come by here where br_netfilter is loaded.
            "iifname . oifname @same_link accept",
            "ct state invalid drop",
            "oifname \(ours) jump between",
            "ct state established,related accept",
            "oifname \(ours) ip saddr vmap @peers4",
            "oifname \(ours) ip6 saddr vmap @peers6",
            "iifname . ip saddr vmap @egress4",
            "iifname . ip6 saddr vmap @egress6",
            "goto deny",
            "}",
            "chain between {",
            // Otherwise a connection that was cut could be taken up again by its other end.
            "ct state new tcp flags & syn == 0 goto deny",
            "iifname @shared oifname @shared return",
            "goto deny",
            "}",
            "chain to_machine {",
            "ct state established,related accept",
            "ct status dnat ip daddr . meta l4proto . th dport @published4 accept",
            "ct status dnat ip6 daddr . meta l4proto . th dport @published6 accept",
            "drop",
            "}",
        ]
    }

    private static func policies(_ plan: FirewallPlan, _ ours: String) -> [String] {
        var lines = [
            "chain pass {", "accept", "}",
            "chain deny {",
            "meta pkttype { broadcast, multicast } drop",
            "counter name iifname . ip saddr map @denied4",
            "counter name iifname . ip6 saddr map @denied6",
            "jump \(Refusals.chain)",
            // An ICMP error does not end a connection that is open.
            "tcp flags & (syn | rst) == 0 reject with tcp reset",
            "reject with icmpx type admin-prohibited",
            "}",
        ]
        for policy in plan.ruled {
            lines.append("chain \(policy.chain) {")
            for rule in policy.rules {
                let condition = OpeningShape(transport: rule.transport, ports: rule.ports).condition
                switch rule.target {
                case .block(let block):
                    lines.append("\(block.address.isVersion6 ? "ip6" : "ip") daddr \(block) \(condition)accept")
                case .name, .domain: break
                }
            }
            if policy.isOpen {
                lines += policy.denied.map { "\($0.address.isVersion6 ? "ip6" : "ip") daddr \($0) goto deny" }
                lines += ["accept", "}"]
                continue
            }
            // It would have been diverted if there were a proxy.
            if policy.divertChain != nil { lines.append("meta l4proto tcp oifname != \(ours) goto deny") }
            for shape in policy.shapes where !shape.isScoped {
                lines.append("ip saddr . ip daddr @o4_\(shape.name) \(shape.condition)accept")
                lines.append("ip6 saddr . ip6 daddr @o6_\(shape.name) \(shape.condition)accept")
            }
            lines += ["goto deny", "}"]
        }
        return lines
    }

    private static func toHost(_ ours: String) -> [String] {
        [
            "chain input {", "type filter hook input priority filter; policy accept;",
            "jump to_proxy",
            "iifname \(ours) goto to_this_host",
            "}",
            "chain to_this_host {",
            // What a VM has begun is checked for every packet, so that it ends with the network's host access.
            "ct direction reply accept",
            "ct state related accept",
            "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } ip6 hoplimit 255 accept",
            "iifname . ip daddr @gateways4 jump gateway",
            "iifname . ip6 daddr @gateways6 jump gateway",
            "iifname . ip daddr != @gateways4 ip daddr @all_gateways4 goto deny",
            "iifname . ip6 daddr != @gateways6 ip6 daddr @all_gateways6 goto deny",
            "iifname @to_host accept",
            "ip saddr @to_host4 accept", "ip6 saddr @to_host6 accept",
            "goto deny",
            "}",
            "chain gateway {",
            "udp dport 53 accept",
            "tcp dport 53 accept",
            "icmp type echo-request accept",
            "icmpv6 type echo-request accept",
            "}",
        ]
    }

    private static func ports() -> [String] {
        let led =
            ["4", "6"].flatMap { version -> [String] in
                let ip = version == "4" ? "ip" : "ip6"
                return [
                    "meta l4proto { tcp, udp } dnat \(ip) to \(ip) daddr . meta l4proto . th dport map @bound\(version)",
                    "meta nfproto \(version == "4" ? "ipv4" : "ipv6") fib daddr type local meta l4proto { tcp, udp } "
                        + "dnat \(ip) to meta l4proto . th dport map @any\(version)",
                ]
            } + ["jump cluster_ports"]
        return ["chain arriving {", "type nat hook prerouting priority dstnat; policy accept;"]
            // A packet from elsewhere that names our loopback is forged.
            + ["ip daddr 127.0.0.0/8 return"] + led + ["}"]
            + ["chain leaving {", "type nat hook output priority -100; policy accept;"] + led + ["}"]
    }

    private static func translation(_ ours: String, _ clusterPorts: ClusterPortRules) -> [String] {
        ["chain source {", "type nat hook postrouting priority srcnat; policy accept;"] + clusterPorts.translation + [
            "oifname \(ours) ip saddr 127.0.0.0/8 masquerade",
            // A machine that reaches its own network by a published port: the answer must come back by us.
            "oifname \(ours) ct status dnat ip saddr . ip daddr @same4 masquerade",
            "oifname \(ours) ct status dnat ip6 saddr . ip6 daddr @same6 masquerade",
            // A VM that sent from another's published port would get the packets that its peer sends to that port.
            "oifname != \(ours) ip saddr @blocks4 udp sport @udp_ports4 ip saddr . udp sport != @udp_owners4 "
                + "masquerade random",
            "oifname != \(ours) ip6 saddr @blocks6 udp sport @udp_ports6 ip6 saddr . udp sport != @udp_owners6 "
                + "masquerade random",
            "oifname != \(ours) ip saddr @blocks4 ip daddr != @blocks4 masquerade",
            "oifname != \(ours) ip6 saddr @blocks6 ip6 daddr != @blocks6 masquerade",
            "}",
        ]
    }

    /// An isolated VM exchanges frames only with its gateway, and with the nodes that relay its cluster ports.
    private static func isolation(_ plan: FirewallPlan) -> [String] {
        ["chain isolation {", "type filter hook forward priority filter; policy accept;"]
            + ClusterPortRules(plan).frames.forward + ["iifname @isolated drop", "oifname @isolated drop", "}"]
    }

    /// The chains of the table for frames.
    static func bridged(_ plan: FirewallPlan) -> [String] {
        let ours = "\"\(plan.names.tapPrefix)*\""
        return [
            "chain forged {",
            "counter name iifname map @forgers",
            "drop",
            "}",
            "chain before {", "type filter hook prerouting priority -300; policy accept;",
            "iifname \(ours) goto machine",
            "}",
            "chain machine {",
            "iifname . ether saddr != @own_mac goto forged",
            "limit name iifname map @sending_bytes drop",
            "limit name iifname map @sending_packets drop",
            "ether type ip goto version4",
            "ether type arp goto arp_frames",
            "ether type ip6 goto version6",
            "goto forged",
            "}",
            "chain version4 {",
            // A machine that asks for an address by DHCP harms nobody and gets none.
            "ip saddr 0.0.0.0 udp dport 67 drop",
            "iifname . ip saddr != @own4 goto forged",
            "ip daddr 127.0.0.0/8 goto forged",
            "udp sport 67 udp dport 68 goto forged",
            "}",
            "chain arp_frames {",
            "iifname . arp saddr ether != @own_mac goto forged",
            "arp saddr ip 0.0.0.0 accept",
            "iifname . arp saddr ip != @own4 goto forged",
            "}",
            "chain version6 {",
            "icmpv6 type { nd-router-advert, nd-redirect } goto forged",
            "udp sport 547 udp dport 546 goto forged",
            "icmpv6 type nd-neighbor-advert iifname . @th,64,128 != @targets6 goto forged",
            "ip6 saddr :: icmpv6 type nd-neighbor-solicit iifname . @th,64,128 != @targets6 goto forged",
            // 58 is ICMPv6, whose name is in /etc/protocols alone.
            "ip6 saddr :: meta l4proto 58 accept",
            "iifname . ip6 saddr != @own6 goto forged",
            "}",
            "chain after {", "type filter hook postrouting priority 0; policy accept;",
            "oifname \(ours) limit name oifname map @receiving_packets drop",
            Senders.rule,
            "}",
        ] + isolation(plan) + (plan.nodes == nil ? [] : tunnels(plan))
    }
}

/// Limits that the firewall holds: bytes that a machine sends, and packets either way.
struct FirewallLimits {
    /// The declarations.
    var objects: [String] = []
    /// The elements of the maps from taps to them.
    var sendingBytes: [String] = []
    var sendingPackets: [String] = []
    var receivingPackets: [String] = []
    private static let leastPackets: Int64 = 10

    /// The limits of some machines.
    init(_ machines: [FirewallPlan.Machine]) {
        for machine in machines {
            if let bytes = machine.interface.sends?.bytesPerSecond {
                let burst = TrafficShape.burst(machine.interface.sends, bytes)
                add("s\(machine.number)", "\(bytes) bytes/second burst \(burst) bytes")
                sendingBytes.append("\"\(machine.tap)\" : \"s\(machine.number)\"")
            }
            if let packets = machine.interface.sends?.operationsPerSecond {
                add("p\(machine.number)", FirewallLimits.packets(packets))
                sendingPackets.append("\"\(machine.tap)\" : \"p\(machine.number)\"")
            }
            if let packets = machine.interface.receives?.operationsPerSecond {
                add("r\(machine.number)", FirewallLimits.packets(packets))
                receivingPackets.append("\"\(machine.tap)\" : \"r\(machine.number)\"")
            }
        }
    }

    private static func packets(_ count: Int64) -> String {
        "\(max(count, 1))/second burst \(max(count / 10, leastPackets)) packets"
    }

    private mutating func add(_ name: String, _ rate: String) {
        objects += ["limit \(name) { rate over \(rate)", "}"]
    }
}
