internal import CoveyModel
internal import CoveyNetwork

/// Writes the script for `nft` that turns what there is into what a ``FirewallPlan`` says, in one transaction.
///
/// Counters and openings that stay are not touched; all rules and all other elements are new. Where what there is was
/// made by another version, or was changed by hand so that this fails, the tables are recreated, with the counters'
/// values and the openings written into them.
struct FirewallScript {
    /// Raised when a chain's hook or a set's type changes: then the tables are recreated.
    static let version = "version_1"

    private let plan: FirewallPlan
    private let contents: FirewallContents
    /// The elements of interfaces and ports, by set.
    private let elements: [String: [String]]
    private var lines: [String] = []
    private var table: String { plan.names.table }

    /// The script that changes `contents` to `plan`.
    static func text(_ plan: FirewallPlan, from contents: FirewallContents, recreates: Bool) -> String {
        var script = FirewallScript(plan: plan, contents: contents)
        if recreates { script.clear() } else { script.prepare() }
        script.routed(recreates)
        script.bridged(recreates)
        return script.lines.joined(separator: "\n") + "\n"
    }

    /// The script that takes both tables away.
    static func removal(_ names: HostNames) -> String {
        ["inet", "bridge"].map { "add table \($0) \(names.table)\ndelete table \($0) \(names.table)\n" }.joined()
    }

    private init(plan: FirewallPlan, contents: FirewallContents) {
        self.plan = plan
        self.contents = contents
        let all = plan.machines.flatMap(plan.elements) + plan.taplessElements.sorted { $0.text < $1.text }
        elements = Dictionary(grouping: all, by: \.set).mapValues { $0.map(\.text) }
    }

    private mutating func clear() { lines.append(FirewallScript.removal(plan.names)) }

    /// Takes away what the plan no longer names: rules first, since they hold what they speak of.
    private mutating func prepare() {
        let peerSets: [String] = PeerRules.all(plan).flatMap(\.sets)
        for family in FirewallContents.Family.allCases {
            let name = "\(family.rawValue) \(table)"
            lines.append("add table \(name)")
            lines.append("flush table \(name)")
            guard let there = contents.tables[family] else { continue }
            for set in there.sets.sorted() where !set.hasPrefix("o4_") && !set.hasPrefix("o6_") {
                if set.hasPrefix(PeerRules.setPrefix) {
                    if !peerSets.contains(set) { lines.append("delete set \(name) \(set)") }
                } else if !Refusals.sets.contains(set), set != Senders.set {
                    lines.append("flush set \(name) \(set)")
                }
            }
            for map in there.maps.sorted() { lines.append("flush map \(name) \(map)") }
            let wanted = Set(shapeSets)
            for set in there.sets.sorted() where set.hasPrefix("o4_") || set.hasPrefix("o6_") {
                if !wanted.contains(set) { lines.append("delete set \(name) \(set)") }
            }
            let chains = Set(plan.ruled.map(\.chain)).union(plan.diverting.keys).union(plan.peerChains)
            for chain in there.chains.sorted() where chain.hasPrefix("p_") && !chains.contains(chain) {
                lines.append("delete chain \(name) \(chain)")
            }
            let counters = Set(plan.machines.map { $0.counter(family) })
            for counter in there.counters.keys.sorted() where !counters.contains(counter) {
                lines.append("delete counter \(name) \(counter)")
            }
            for limit in there.limits.sorted() { lines.append("delete limit \(name) \(limit)") }
        }
        let policies = plan.policies
        for opening in contents.openings where policies[opening.source]?.mark != opening.mark {
            if shapeSets.contains(opening.set) {
                let element = "inet \(table) \(opening.set) { \(opening.source) . \(opening.target)"
                // Added first: it may have ended since it was seen, and what is not there cannot be deleted.
                lines += ["add element \(element) timeout 1s }", "delete element \(element) }"]
            }
        }
    }

    private var shapeSets: [String] { plan.shapes.flatMap { ["o4_\($0.name)", "o6_\($0.name)"] } }

    private mutating func counters(_ family: FirewallContents.Family, recreates: Bool) {
        for machine in plan.machines {
            let name = machine.counter(family)
            let value = recreates ? contents.tables[family]?.counters[name] : nil
            lines.append("counter \(name) { packets \(value?.packets ?? 0) bytes \(value?.bytes ?? 0)")
            lines.append("}")
        }
    }

    private mutating func set(
        _ name: String, _ type: String, flags: String? = nil, _ elements: [String], kind: String = "set"
    ) {
        lines.append("\(kind) \(name) { type \(type)")
        if let flags { lines.append("flags \(flags)") }
        if !elements.isEmpty { lines.append("elements = { \(elements.joined(separator: ", ")) }") }
        lines.append("}")
    }

    private mutating func map(_ name: String, _ type: String, _ elements: [String]) {
        set(name, type, elements, kind: "map")
    }

    private mutating func chain(_ name: String, _ rules: [String]) {
        lines.append("chain \(name) {")
        lines += rules.filter { !$0.isEmpty }
        lines.append("}")
    }
}

// MARK: - What is routed

extension FirewallScript {
    private mutating func routed(_ recreates: Bool) {
        lines.append("table inet \(table) {")
        chain(FirewallScript.version, [])
        counters(.routed, recreates: recreates)
        networkSets()
        machineSets()
        portSets()
        openingSets(recreates)
        lines += Refusals.declarations
        lines += FirewallRules.routed(plan)
        lines.append("}")
    }

    private func quoted(_ text: String) -> String { "\"\(text)\"" }

    private mutating func networkSets() {
        let networks = plan.networks
        set("same_link", "ifname . ifname", networks.map { "\(quoted($0.bridge)) . \(quoted($0.bridge))" })
        set("shared", "ifname", networks.filter { !$0.network.spec.isolated }.map { quoted($0.bridge) })
        set("to_host", "ifname", networks.filter { $0.network.spec.reachesHost }.map { quoted($0.bridge) })
        let six = networks.compactMap { bridge, network -> (String, AddressBlock, IPv6Address)? in
            guard plan.hasIPv6, let block = network.spec.block6, let gateway = network.spec.gateway6 else { return nil }
            return (bridge, block, gateway)
        }
        set("gateways4", "ifname . ipv4_addr", networks.map { "\(quoted($0.bridge)) . \($0.network.spec.gateway)" })
        set("gateways6", "ifname . ipv6_addr", six.map { "\(quoted($0.0)) . \($0.2)" })
        set("all_gateways4", "ipv4_addr", networks.map { "\($0.network.spec.gateway)" })
        set("all_gateways6", "ipv6_addr", six.map { "\($0.2)" })
        set("blocks4", "ipv4_addr", flags: "interval", networks.map { "\($0.network.spec.block)" })
        set("blocks6", "ipv6_addr", flags: "interval", six.map { "\($0.1)" })
        set(
            "same4", "ipv4_addr . ipv4_addr", flags: "interval",
            networks.map { "\($0.network.spec.block) . \($0.network.spec.block)" })
        set("same6", "ipv6_addr . ipv6_addr", flags: "interval", six.map { "\($0.1) . \($0.1)" })
    }

    private mutating func machineSets() {
        for chain in plan.ruled.map(\.chain) + plan.diverting.keys.sorted() + ["pass", "deny"] {
            lines.append("chain \(chain) {\n}")
        }
        for name in PeerRules.all(plan).flatMap(\.policyChains) { chain(name, []) }
        for version in ["4", "6"] {
            map("peers\(version)", "ipv\(version)_addr : verdict", elements["peers\(version)"] ?? [])
            set("isolated\(version)", "ipv\(version)_addr", elements["isolated\(version)"] ?? [])
            set("to_host\(version)", "ipv\(version)_addr", elements["to_host\(version)"] ?? [])
            map("divert\(version)", "ipv\(version)_addr : verdict", elements["divert\(version)"] ?? [])
            for (name, value) in [("denied\(version)", "counter"), ("egress\(version)", "verdict")] {
                map(name, "ifname . ipv\(version)_addr : \(value)", elements[name] ?? [])
            }
        }
    }

    private mutating func portSets() {
        for version in ["4", "6"] {
            let (address, port) = ("ipv\(version)_addr", "inet_proto . inet_service")
            for (name, key) in [("bound\(version)", "\(address) . \(port)"), ("any\(version)", port)] {
                map(name, "\(key) : \(address) . inet_service", elements[name] ?? [])
            }
            set("published\(version)", "\(address) . \(port)", elements["published\(version)"] ?? [])
            set("udp_ports\(version)", "inet_service", elements["udp_ports\(version)"] ?? [])
            set("udp_owners\(version)", "\(address) . inet_service", elements["udp_owners\(version)"] ?? [])
        }
    }

    private mutating func openingSets(_ recreates: Bool) {
        let policies = plan.policies
        for shape in plan.shapes {
            for (prefix, type) in [("o4_", "ipv4_addr"), ("o6_", "ipv6_addr")] {
                let kept = contents.openings.filter {
                    recreates && $0.set == prefix + shape.name && policies[$0.source]?.mark == $0.mark
                }
                set(
                    prefix + shape.name, "\(type) . \(type)", flags: "timeout",
                    kept.map { "\($0.source) . \($0.target) timeout \(max($0.seconds, 1))s comment \(quoted($0.mark))" }
                )
            }
        }
    }
}

// MARK: - What passes bridges

extension FirewallScript {
    private mutating func bridged(_ recreates: Bool) {
        lines.append("table bridge \(table) {")
        chain(FirewallScript.version, [])
        counters(.bridged, recreates: recreates)
        set("isolated", "ifname", elements["isolated"] ?? [])
        for name in plan.peerChains { chain(name, []) }
        map("peers", "ifname : verdict", elements["peers"] ?? [])
        for version in ["4", "6"] {
            set("guarded\(version)", "ipv\(version)_addr", elements["guarded\(version)"] ?? [])
        }
        lines += PeerRules.all(plan).flatMap(\.declarations)
        map("forgers", "ifname : counter", elements["forgers"] ?? [])
        for (name, type) in [("own_mac", "ether_addr"), ("own4", "ipv4_addr"), ("own6", "ipv6_addr")] {
            set(name, "ifname . \(type)", elements[name] ?? [])
        }
        set(Senders.watchedSet, "ifname . ether_addr", elements[Senders.watchedSet] ?? [])
        lines += Senders.declarations
        lines.append("set targets6 { typeof iifname . @th,64,128")
        if let targets = elements["targets6"] { lines.append("elements = { \(targets.joined(separator: ", ")) }") }
        lines.append("}")
        let limits = FirewallLimits(plan.machines)
        lines += limits.objects
        map("sending_bytes", "ifname : limit", limits.sendingBytes)
        map("sending_packets", "ifname : limit", limits.sendingPackets)
        map("receiving_packets", "ifname : limit", limits.receivingPackets)
        lines += FirewallRules.bridged(plan)
        lines += PeerRules.bridged(plan)
        lines.append("}")
    }
}
