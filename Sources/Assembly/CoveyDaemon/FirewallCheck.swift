internal import CoveyCluster
internal import CoveyHostNetwork
internal import CoveyModel
internal import CoveySystem

/// The doctor's check of the host's iptables rules, and its repair. Both block and need root.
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
