internal import CoveyModel
internal import CoveyNetwork

/// The rules of ``HostedInterface/peerPolicy`` on one network.
///
/// A bridge tracks no connections, and a VM's connections must survive its migration. So its TCP segments pass unless
/// they open a connection or go to a port that it has connected to, and its datagrams pass if they answer one. What is
/// denied goes to the gateway with a mark, where the routed table counts, logs and rejects it.
struct PeerRules {
    /// One IP version of the network.
    private struct Version {
        let number: String
        let ip: String
        let block: AddressBlock
        let gateway: IPAddress

        /// The client, the server, the protocol and the server's port.
        var connection: String { "\(ip) saddr . \(ip) daddr . meta l4proto . th dport" }
    }

    static let mark: String = "0x43565950"
    /// What the names of the sets begin with that the kernel fills. Each network has its own, so that no tenant can
    /// fill another's.
    static let setPrefix: String = "f_"

    private let id: NetworkID
    private let tunnel: String
    private let versions: [Version]
    /// By their chains.
    private let policies: [String: FirewallPolicy]

    /// Those of each network that filters peers.
    static func all(_ plan: FirewallPlan) -> [PeerRules] {
        plan.networks.filter { $0.network.filtersPeers }.map { PeerRules($0.network, plan) }
    }

    /// The chain of an interface's frames. In the routed table, only one with a policy has it.
    static func chain(of policy: EgressPolicy?, on network: NetworkID) -> String {
        "p_\(network.tail(6))_" + (policy.map { FirewallPolicy($0).mark } ?? "seen")
    }

    private init(_ network: HostedNetwork, _ plan: FirewallPlan) {
        let spec: NetworkSpec = network.spec
        var versions: [Version] = [Version(number: "4", ip: "ip", block: spec.block, gateway: .v4(spec.gateway))]
        if plan.hasIPv6, let block = spec.block6, let gateway = spec.gateway6 {
            versions.append(Version(number: "6", ip: "ip6", block: block, gateway: .v6(gateway)))
        }
        // With the chain of `closed` in place, such a VM starts without a rewrite of the tables.
        var used: Set<EgressPolicy> = [.closed]
        for machine in plan.machines where machine.interface.network == network.id {
            if let policy = machine.interface.peerPolicy { used.insert(policy) }
        }
        var policies: [String: FirewallPolicy] = [:]
        for policy in used { policies[PeerRules.chain(of: policy, on: network.id)] = FirewallPolicy(policy) }
        id = network.id
        tunnel = plan.names.tunnel(network.id)
        self.versions = versions
        self.policies = policies
    }

    var policyChains: [String] { policies.keys.sorted() }
    /// All of its chains in the table for frames.
    var frameChains: [String] { policyChains + ["free", "allowed", "seen", "refuse"].map { name($0) } }
    var sets: [String] { versions.flatMap { [opened($0), asked($0)] } }

    var declarations: [String] {
        let options: String = "size 32768; flags dynamic,timeout;"
        return versions.flatMap { version -> [String] in
            let pair: String = "ipv\(version.number)_addr . ipv\(version.number)_addr"
            return [
                "set \(opened(version)) { type \(pair) . inet_proto . inet_service; \(options) }",
                "set \(asked(version)) { type \(pair) . inet_service . inet_service; \(options) }",
            ]
        }
    }

    /// The chains that the routed table needs, for published ports, cluster ports and other networks.
    static func routed(_ plan: FirewallPlan, _ ours: String) -> [String] {
        let translated: String = "iifname \(ours) oifname \(ours) ct status dnat ct direction original"
        let hook: [String] = [
            "type filter hook forward priority -1; policy accept;",
            "\(translated) ip saddr vmap @peers4", "\(translated) ip6 saddr vmap @peers6",
        ]
        return lines("peer_ports", hook) + all(plan).flatMap { $0.judging([], allow: "accept", deny: "goto deny") }
    }

    /// The chains of the table for frames. They come after the check for forged sources.
    static func bridged(_ plan: FirewallPlan) -> [String] {
        let networks: [PeerRules] = all(plan)
        let hook: [String] = ["type filter hook prerouting priority -295; policy accept;", "iifname vmap @peers"]
        let tunnels: [String] = networks.map { "iifname \"\($0.tunnel)\" goto \($0.name("seen"))" }
        return lines("to_peers", hook + tunnels) + networks.flatMap(\.frames)
    }

    private var frames: [String] {
        let refuse: String = "meta mark set \(Self.mark) ether daddr set \(HostNames.mac(id)) meta pkttype set host"
        let allowed: [String] = versions.map {
            "meta l4proto udp update @\(opened($0)) { \($0.connection) timeout 2m }"
        }
        var chains: [String] = Self.lines(name("refuse"), ["\(refuse) accept"])
        chains += Self.lines(name("free"), free)
        chains += Self.lines(name("allowed"), allowed + ["goto \(name("seen"))"])
        chains += Self.lines(name("seen"), seen)
        chains += judging(["jump \(name("free"))"], allow: "goto \(name("allowed"))", deny: "goto \(name("refuse"))")
        return chains
    }

    private func judging(_ first: [String], allow: String, deny: String) -> [String] {
        func match(_ block: AddressBlock) -> String { "\(block.address.isVersion6 ? "ip6" : "ip") daddr \(block)" }
        var chains: [String] = []
        for (chain, policy) in policies.sorted(by: { $0.key < $1.key }) {
            var rules: [String] = first
            for rule in policy.rules {
                guard case .block(let block) = rule.target else { continue }
                let condition: String = OpeningShape(transport: rule.transport, ports: rule.ports).condition
                rules.append("\(match(block)) \(condition)\(allow)")
            }
            rules += policy.denied.map { "\(match($0)) \(deny)" }
            chains += Self.lines(chain, rules + [policy.isOpen ? allow : deny])
        }
        return chains
    }

    /// Decides the frames that no policy is asked about: those for the routed table, and replies.
    private var free: [String] {
        let toGateway: String = "ether daddr \(HostNames.mac(id))"
        var rules: [String] = [
            "ether type arp accept",
            "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-report, mld2-listener-report } accept",
            "ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00 drop",
        ]
        for version in versions {
            let onLink: String = version.gateway.isVersion6 ? "{ \(version.block), fe80::/10 }" : "\(version.block)"
            rules.append("\(toGateway) \(version.ip) daddr != \(onLink) accept")
            rules.append("\(toGateway) \(version.ip) daddr \(version.gateway) accept")
        }
        // A later fragment has no ports, and is of no use without the first.
        rules += ["ip frag-off & 0x1fff != 0 accept", "frag frag-off != 0 accept"]
        rules += ["icmp", "icmpv6"].map { "\($0) type { echo-reply, destination-unreachable } accept" }
        for version in versions {
            let reply: String = "\(version.ip) saddr . \(version.ip) daddr . th sport . th dport"
            rules += [
                "tcp flags & (syn | ack) != syn \(version.connection) != @\(opened(version)) accept",
                "meta l4proto udp \(reply) @\(asked(version)) update @\(asked(version)) { \(reply) timeout 2m } accept",
                "\(version.ip) daddr != \(version.block) goto \(name("refuse"))",
            ]
        }
        return rules
    }

    /// Notes who connects to whom, also without a policy, so that a later policy ends those connections.
    private var seen: [String] {
        var rules: [String] = []
        for version in versions {
            let ip: String = version.ip
            let toPeer: String = "\(ip) daddr \(version.block) \(ip) daddr != \(version.gateway)"
            let note: String = "update @\(opened(version)) { \(version.connection) timeout 1d } accept"
            let incoming: String = "meta l4proto udp \(ip) saddr \(version.block) \(ip) daddr @guarded\(version.number)"
            let isNoReply: String = "\(ip) daddr . \(ip) saddr . meta l4proto . th sport != @\(opened(version))"
            let reply: String = "\(ip) daddr . \(ip) saddr . th dport . th sport"
            rules += [
                "\(toPeer) tcp flags & (syn | ack) == syn \(note)",
                "\(toPeer) meta l4proto tcp \(version.connection) @\(opened(version)) \(note)",
                "\(incoming) \(isNoReply) update @\(asked(version)) { \(reply) timeout 2m }",
            ]
        }
        return rules + ["accept"]
    }

    private func name(_ chain: String) -> String { "p_\(id.tail(6))_\(chain)" }

    /// The ports that VMs have connected to.
    private func opened(_ version: Version) -> String { "\(Self.setPrefix)\(id.tail(6))_opened\(version.number)" }

    /// The datagrams that VMs with a policy may answer.
    private func asked(_ version: Version) -> String { "\(Self.setPrefix)\(id.tail(6))_asked\(version.number)" }

    private static func lines(_ chain: String, _ rules: [String]) -> [String] { ["chain \(chain) {"] + rules + ["}"] }
}
