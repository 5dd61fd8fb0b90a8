package import CoveyModel

extension VirtualMachine {
    /// This VM of a cluster, with `Replicated` false if its node has not noticed a change yet, or cannot.
    ///
    /// - Parameter silent: The nodes that send no heartbeats.
    package func withCurrentReplica(among nodes: [Node], silent: Set<NodeID>, at now: Timestamp) -> VirtualMachine {
        let state: Condition.State? = status.conditions.first { $0.type == .replicated }?.state
        guard spec.replicationInterval != nil, state != .no, let problem = replicaProblem(nodes, silent, now) else {
            return self
        }
        var shown: VirtualMachine = self
        shown.status.conditions.set(
            Condition(type: .replicated, state: .no, reason: problem.reason, message: problem.message, since: now))
        return shown
    }

    private func replicaProblem(
        _ nodes: [Node], _ silent: Set<NodeID>, _ now: Timestamp
    ) -> (reason: String, message: String)? {
        if let obstacle = failoverObstacle(at: now) { return (obstacle.reason, obstacle.message) }
        guard let node = nodes.first(where: { $0.metadata.id == replica?.node }) else {
            return ("NodeUnusable", "the node that had its replica was removed")
        }
        func unusable(_ why: String) -> (reason: String, message: String) {
            ("NodeUnusable", "node \(node.metadata.name) has its replica, but \(why)")
        }
        if silent.contains(node.metadata.id) { return unusable("it sends no heartbeats") }
        if node.spec.cordoned { return unusable("it is cordoned") }
        if let pressure = node.status.conditions.first(where: { $0.type == .schedulable })?.message {
            return unusable(pressure)
        }
        return failoverBlock.map { (ConditionType.failoverBlocked.rawValue, $0.message) }
    }
}
