package import CoveyModel
internal import CoveySystem

/// Other software's firewall rules, such as Docker's and ufw's. An accept in Covey's table cannot overrule their drop,
/// so they need exceptions in their own chains. Calls block, and act on the thread's network namespace.
package struct HostFirewall: Sendable {
    private static let firewalldTable = "firewalld"

    private let names: HostNames
    /// Exists once the operator has asked for exceptions.
    private let consentFile: String

    /// The host's firewall as it affects an instance whose state is in `directory`.
    package init(instance: InstanceID, directory: String) {
        names = HostNames(instance: instance)
        consentFile = "\(directory)/firewall-exceptions"
    }

    /// The iptables chains that drop VM traffic until ``allow()`` is called.
    package func blockingChains() throws -> [String] {
        try survey().iptables.filter(\.blocksVMs).map { "\($0.program.name) \($0.name)" }
    }

    /// Adds the exceptions, and records that the daemon is to restore them after a reboot or a firewall reload.
    package func allow() throws {
        try writeFileAtomically(consentFile, [])
        try reconcile()
    }

    /// Restores missing exceptions, if ``allow()`` was called before.
    func reconcile() throws {
        guard fileExists(consentFile) else { return }
        for chain in try survey().iptables { try chain.addExceptions() }
    }

    /// Undoes ``allow()``.
    func revoke() throws {
        try removeFile(consentFile)
        for chain in try survey().iptables { try chain.removeExceptions() }
    }

    /// Whether firewalld rejects the VMs' forwarded traffic or DNS queries; nil if it has no nftables table.
    package func isBlockedByFirewalld() throws -> Bool? {
        let chains = try baseChains().filter { $0.table == Self.firewalldTable }
        guard !chains.isEmpty else { return nil }
        return try chains.contains { chain in
            let trace = try ChainTrace(chain, names: names)
            return trace.denial != nil && !(chain.hook == "input" && trace.acceptsDNS)
        }
    }

    /// The commands that put the bridges into firewalld's trusted zone, now and after a reload.
    package var firewalldRemedy: String {
        ["", "--permanent "].map { "sudo firewall-cmd \($0)--zone=trusted --change-interface=\(names.bridgePrefix)+" }
            .joined(separator: " && ")
    }

    /// Describes native nftables chains that deny by default and do not mention the bridges. Covey does not edit them.
    func nativeProblems() throws -> [String] {
        try survey().native.compactMap { chain in
            let trace = try ChainTrace(chain, names: names)
            guard let denial = trace.denial, !trace.hasBridgeRule else { return nil }
            let bridges = "\"\(names.bridgePrefix)*\""
            let (loss, rules) =
                chain.hook == "forward"
                ? ("network access", "`iifname \(bridges) accept` and `oifname \(bridges) accept`")
                : (
                    "DNS",
                    "`iifname \(bridges) meta l4proto { tcp, udp } th dport 53 accept` and `iifname \(bridges) ct status dnat accept`"
                )
            let (cause, position) =
                switch denial {
                case .policy: ("drops by default", "to it")
                case .rule: ("ends in a reject or drop", "before that rule")
                }
            return "nftables chain \(chain.family) \(chain.table) \(chain.name) \(cause), so VMs may have no "
                + "\(loss): add \(rules) \(position)"
        }
    }

    /// The input and forward chains of other software. No instance of Covey denies another's traffic by default.
    private func baseChains() throws -> [FirewallContents.BaseChain] {
        let output = try HostProgram.nft.run(["-j", "list", "chains"])
        guard output.isSuccess else { throw Firewall.refused(output.errors) }
        return try FirewallContents.filterChains(json: output.text).filter { !$0.table.hasPrefix("covey-") }
    }

    private func survey() throws -> (iptables: [IPTablesChain], native: [FirewallContents.BaseChain]) {
        var iptables: [IPTablesChain] = []
        var native: [FirewallContents.BaseChain] = []
        for chain in try baseChains() where chain.table != Self.firewalldTable {
            if chain.table == "filter", chain.family != "inet", chain.name == chain.hook.uppercased(),
                let known = try IPTablesChain(chain.name, of: "\(chain.family)tables-nft", names: names)
            {
                iptables.append(known)
            } else {
                native.append(chain)
            }
        }
        for family in ["ip", "ip6"] {
            // Listing a legacy table that is not loaded would load it.
            let loaded = "/proc/thread-self/net/\(family)_tables_names"
            guard fileExists(loaded), try readText(loaded).split(separator: "\n").contains("filter") else { continue }
            iptables += try ["INPUT", "FORWARD"].compactMap {
                try IPTablesChain($0, of: "\(family)tables-legacy", names: names)
            }
        }
        return (iptables, native)
    }
}
