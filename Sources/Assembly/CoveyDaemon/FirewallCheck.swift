internal import CoveyCluster
internal import CoveyHostNetwork
internal import CoveyModel
internal import CoveySystem

/// The doctor's checks of the host's iptables rules and of firewalld, and the repair. All block and need root.
package enum FirewallCheck {
    /// Whether VM traffic passes; nil before the daemon's first start, when the bridges have no names yet.
    static func finding(stateDirectory: String) -> Finding? {
        let check = "network.firewall"
        do {
            guard let chains = try firewall(stateDirectory)?.blockingChains() else { return nil }
            if chains.isEmpty { return Finding(check, .pass, "no iptables default policy blocks VMs") }
            return Finding(
                check, .warning,
                "the host's firewall (Docker or ufw, for example) blocks network access or DNS for VMs: "
                    + chains.joined(separator: ", "),
                remedy: "sudo covey doctor --fix", repair: .allowVMTraffic(stateDirectory: stateDirectory))
        } catch { return Finding(check, .warning, CoveyError.wrapping(error)) }
    }

    /// Whether firewalld lets VM traffic pass; nil without firewalld, and before the daemon's first start.
    static func firewalldFinding(stateDirectory: String) -> Finding? {
        let check = "network.firewalld"
        do {
            guard let firewall = try firewall(stateDirectory), let isBlocked = try firewall.isBlockedByFirewalld()
            else { return nil }
            guard isBlocked else { return Finding(check, .pass, "firewalld accepts traffic from VMs") }
            return Finding(
                check, .warning, "firewalld blocks network access or DNS for VMs", remedy: firewall.firewalldRemedy)
        } catch { return Finding(check, .warning, CoveyError.wrapping(error)) }
    }

    /// Adds the exceptions. Errors: ``ErrorCode/notFound`` without an instance, ``ErrorCode/failure`` from iptables.
    package static func repair(stateDirectory: String) throws {
        guard let firewall = try firewall(stateDirectory) else {
            throw CoveyError(
                .notFound, "\(stateDirectory) contains no Covey instance", remedy: "start the daemon first")
        }
        try firewall.allow()
    }

    private static func firewall(_ directory: String) throws -> HostFirewall? {
        try Identity.find(directory).map { HostFirewall(instance: $0.instance, directory: directory) }
    }
}
