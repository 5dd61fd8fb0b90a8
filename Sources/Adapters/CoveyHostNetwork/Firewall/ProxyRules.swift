internal import CoveyModel
internal import CoveyNetwork

/// The rules that divert connections to the egress proxy.
///
/// The proxy connects to the original destination from the host, so only what the forward chains would allow is
/// diverted. Everything else continues to them.
struct ProxyRules {
    let plan: FirewallPlan
    /// The pattern of the instance's bridges.
    let ours: String

    var chains: [String] {
        guard let routing = plan.proxy else { return Self.chain("to_proxy", []) }
        var lines = Self.chain("to_proxy", admission(routing))
        lines += Self.chain("divert_by_policy", ["ip saddr vmap @divert4", "ip6 saddr vmap @divert6"])
        // After published ports.
        let hook = "type nat hook prerouting priority -99; policy accept;"
        let onHost = routing.forwardPort.map { port in
            ["iifname @to_host", "ip saddr @to_host4", "ip6 saddr @to_host6"].map {
                "iifname \(ours) \($0) tcp dport \(port) fib daddr type local goto divert_by_policy"
            }
        }
        lines += Self.chain("divert", [hook] + (onHost ?? []) + exemptions + ["goto divert_by_policy"])
        for (name, policy) in plan.diverting.sorted(by: { $0.key < $1.key }) {
            lines += Self.chain(name, Self.hostRules(of: policy, routing) + Self.rules(of: policy, routing))
        }
        return lines
    }

    /// Only diverted connections reach a proxy. Those to the host go on to the check of their VM's host access.
    private func admission(_ routing: ProxyRouting) -> [String] {
        func rules(_ ports: [UInt16?], _ verdict: String) -> [String] {
            let list = ports.compactMap { $0?.description }.joined(separator: ", ")
            let own = "tcp dport { \(list) } ct direction original"
            return list.isEmpty ? [] : ["\(own) iifname \(ours) ct status dnat \(verdict)", "\(own) drop"]
        }
        return rules(routing.all.flatMap { [$0.general, $0.scoped, $0.forward] }, "accept")
            + rules(routing.all.map(\.host), "return")
    }

    /// The host, VMs, other nodes, and what a tenant may not reach.
    private var exemptions: [String] {
        var rules = [
            "iifname != \(ours) accept", "meta l4proto != tcp accept", "fib daddr type != unicast accept",
            "ip daddr @blocks4 accept", "ip6 daddr @blocks6 accept", "ip daddr 0.0.0.0/8 accept",
            // A socket would take a mapped address for IPv4.
            "ip6 daddr { ::/64, fe80::/10 } accept",
        ]
        rules += (plan.nodes?.peers ?? []).map { "\($0.isVersion6 ? "ip6" : "ip") daddr \($0) accept" }
        let restricted = plan.networks.filter { $0.network.reach != nil }
        guard !restricted.isEmpty else { return rules }
        for (bridge, network) in restricted {
            rules += (network.reach?.allowed ?? []).map {
                "iifname \"\(bridge)\" \(Self.match($0)) goto divert_by_policy"
            }
        }
        let bridges = restricted.map { "\"\($0.bridge)\"" }.joined(separator: ", ")
        return rules + AddressPolicy.privateBlocks.map { "iifname { \(bridges) } \(Self.match($0)) accept" }
    }

    private static func hostRules(of policy: FirewallPolicy, _ routing: ProxyRouting) -> [String] {
        guard let port = routing.forwardPort, let target = routing.ports.host else { return [] }
        let verdict = policy.proxiedPorts.contains(port) ? "redirect to :\(target)" : "accept"
        return ["tcp dport \(port) fib daddr type local \(verdict)"]
    }

    private static func rules(of policy: FirewallPolicy, _ routing: ProxyRouting) -> [String] {
        let ports = routing.ports
        func redirect(_ port: UInt16) -> String { "tcp dport \(port) redirect to :\(ports.general)" }
        var rules: [String] = []
        for rule in policy.rules where rule.transport != .udp {
            guard case .block(let block) = rule.target else { continue }
            rules += policy.proxiedPorts.filter { rule.ports?.contains($0) ?? true }.map {
                "\(match(block)) \(redirect($0))"
            }
            rules.append("\(match(block)) \(OpeningShape(transport: .tcp, ports: rule.ports).condition)accept")
        }
        if policy.isOpen {
            return rules + policy.denied.map { "\(match($0)) accept" } + policy.proxiedPorts.map(redirect)
        }
        let shapes = policy.shapes.filter { $0.transport != .udp }
        for shape in shapes.filter({ !$0.isScoped }) + shapes.filter(\.isScoped) {
            let condition = OpeningShape(transport: .tcp, ports: shape.ports).condition
            let action = "\(condition)redirect to :\(shape.isScoped ? ports.scoped : ports.general)"
            rules.append("ip saddr . ip daddr @o4_\(shape.name) \(action)")
            rules.append("ip6 saddr . ip6 daddr @o6_\(shape.name) \(action)")
        }
        // The proxy refuses these unless their destination is the guests' HTTP proxy.
        if !shapes.isEmpty, let port = routing.forwardPort, let target = ports.forward {
            rules.append("tcp dport \(port) redirect to :\(target)")
        }
        return rules
    }

    private static func match(_ block: AddressBlock) -> String {
        "\(block.address.isVersion6 ? "ip6" : "ip") daddr \(block)"
    }

    private static func chain(_ name: String, _ rules: [String]) -> [String] { ["chain \(name) {"] + rules + ["}"] }
}
