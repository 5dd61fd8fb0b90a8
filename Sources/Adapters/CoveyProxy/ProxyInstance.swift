internal import CoveyModel
internal import CoveyNetwork

/// One running proxy, as the daemon knows it.
struct ProxyInstance: Sendable {
    /// Its name at the guard, and its files. Two releases can run at once, each in a slot of its own.
    struct Slot: Hashable, Sendable {
        static let all = (1...8).map(Slot.init)

        let number: Int

        private var suffix: String { number == 1 ? "" : "-\(number)" }
        var name: String { "egress-proxy\(suffix)" }

        func socket(in directory: String) -> String { "\(directory)/proxy\(suffix).sock" }
        func log(in directory: String) -> String { "\(directory)/proxy\(suffix).log" }
    }

    let slot: Slot
    let pid: Int32
    /// Whether it runs another binary than the daemon.
    let isOutdated: Bool
    var reply: ProxyReply
    /// What this daemon has sent it.
    var machines: [MachineID: ProxiedMachine] = [:]
    var trust: ProxyTrust?
    /// Whether the firewall has been told to send new connections elsewhere.
    var isRetired = false

    /// What it should know of some VMs. An outdated proxy only has to end the connections that are no longer allowed.
    func share(of machines: [MachineID: ProxiedMachine]) -> [MachineID: ProxiedMachine] {
        guard isOutdated else { return machines }
        return machines.filter { reply.machines.contains($0.key) }.mapValues { machine in
            var machine = machine
            // It may be unable to read such a policy, which the firewall enforces alone.
            machine.policies = machine.policies.mapValues { if case .except = $0 { .open } else { $0 } }
            return machine
        }
    }

    /// Nil if it is up to date.
    func request(for machines: [MachineID: ProxiedMachine], trust wanted: ProxyTrust) -> ProxyRequest? {
        let request = ProxyRequest(
            trust: isOutdated || wanted == trust ? nil : wanted,
            changed: machines.filter { self.machines[$0.key] != $0.value },
            removed: Array(reply.machines.subtracting(machines.keys)))
        // The reply of an outdated one says whether it is idle.
        return isOutdated || request.trust != nil || !request.changed.isEmpty || !request.removed.isEmpty
            ? request : nil
    }
}
