internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import Logging

/// Reports the problems of host networking in the conditions of the node and its VMs.
actor NetworkConditions {
    private let node: NodeContext
    private let nodes: Nodes
    private let machines: NodeMachines
    private let host: any NetworkHost
    private let names: any NameService
    /// What the node's condition says.
    private var reported: [String] = []
    /// The denied packets that each VM's condition counts.
    private var denied: [MachineID: UInt64] = [:]

    init(_ node: NodeContext, nodes: Nodes, machines: NodeMachines, host: any NetworkHost, names: any NameService) {
        self.node = node
        self.nodes = nodes
        self.machines = machines
        self.host = host
        self.names = names
    }

    /// - Parameter figures: Of all VMs that are attached.
    func reportDenied(_ figures: [MachineID: InterfaceFigures]) async {
        let before = exchange(&denied, with: figures.mapValues(\.deniedPackets))
        for (id, count) in denied.sorted(by: { $0.key < $1.key }) where count > 0 && count != before[id] {
            await update(id, .egressDenied, ("Refused", "\(count) packets were denied by the egress policy"))
        }
    }

    /// Nil clears the condition.
    func update(_ id: MachineID, _ type: ConditionType, _ fact: (reason: String, message: String)?) async {
        do {
            try await machines.writer(id).updateStatus { [now = node.clock.now()] status in
                guard let fact else { return status.conditions.clear(type) }
                let state: Condition.State = type == .networkReady ? .no : .yes
                status.conditions.set(
                    Condition(type: type, state: state, reason: fact.reason, message: fact.message, since: now))
            }
        } catch {
            node.logger.debug("cannot store a condition", metadata: ["vm": "\(id)", "error": "\(error)"])
        }
    }

    /// Reports `failures` together with the problems of the host and of DNS, unless networking is turned off.
    func reportOnNode(_ failures: [String]) async {
        guard !(host is NoNetworks) else { return }
        let problems = failures + (await host.facts().problems) + (await names.problems())
        guard problems != reported else { return }
        do {
            try await nodes.updateStatus(node.id) { [now = node.clock.now()] status in
                guard !problems.isEmpty else { return status.conditions.clear(.networksReady) }
                status.conditions.set(
                    Condition(
                        type: .networksReady, state: .no, reason: "NotAsWanted",
                        message: problems.prefix(5).joined(separator: "; "), since: now))
            }
            reported = problems
        } catch {
            node.logger.debug("cannot store a condition", metadata: ["error": "\(error)"])
        }
    }
}
