internal import CoveyModel
internal import CoveyRepositories

/// What an operator knows better than the failover controller: that an outage is planned, or that a host is off.
struct FailoverOverrides {
    private static let patience = Duration.seconds(60)

    let context: ServiceContext
    private var fencing: Fencing { context.repositories.fencing }

    /// Returns once every ready node has extended its fence deadline.
    func hold(for duration: Duration) async throws {
        guard (Duration.zero...(.seconds(86400))).contains(duration) else {
            throw CoveyError(.invalid, "the length of the hold is out of range", remedy: "use 0s to 24h")
        }
        try await fencing.hold(for: duration)
        guard duration > .zero else { return }
        let late = try await poll {
            var late: [String] = []
            for node in try await context.listNodes() where node.isReady && node.status.address != nil {
                if try await !fencing.hasSeenHold(node.metadata.id) { late.append(node.metadata.name) }
            }
            return try await fencing.holdEnd() == nil ? [] : late
        }
        guard late.isEmpty else {
            throw CoveyError(
                .deadline, "the hold is stored, but \(late.joined(separator: ", ")) did not confirm it",
                remedy: "see covey cluster status, and repeat the command")
        }
    }

    /// Gives up the other VMs of a host that is off, and has its HA VMs fail over without the usual wait.
    ///
    /// - Returns: What was lost.
    func evacuate(_ node: Node) async throws -> [String] {
        let name = node.metadata.name
        let isRunning = CoveyError(
            .conflict, "node \(name) sends heartbeats, so its host is not off",
            remedy: "move its VMs with covey node drain \(name), and remove it without --force")
        if try await context.repositories.nodes.present().contains(node.metadata.id) { throw isRunning }
        let lostNode = LostNode(node, in: context.repositories)
        try await lostNode.check()
        let before = try await lostNode.survivors()
        let now = context.repositories.now()
        guard try await fencing.fence(node, terms: nil) else { throw isRunning }
        var lost = try await lostNode.giveUpObstacles()
        let left = try await awaitFailover(from: lostNode, ignoring: before.flatMap(\.status.conditions))
        let staying = Set(left.map(\.metadata.id))
        lost += before.filter { $0.spec.task == nil && !$0.hasFinalReplica && !staying.contains($0.metadata.id) }
            .map { "writes of vm \($0.metadata.name), which starts from \($0.failoverSource(at: now))" }
        guard !left.isEmpty else { return lost }
        let stuck = left.prefix(5).map {
            "vm \($0.metadata.name)" + ($0.failoverBlock.map { " (\($0.message))" } ?? "")
        }
        // A repeat of the command no longer sees what has been lost.
        throw CoveyError(
            .conflict, "cannot fail over \(stuck.joined(separator: ", "))" + lost.map { "; lost: \($0)" }.joined(),
            remedy: left.contains { $0.replica != nil }
                ? "its replica is kept; repeat the command when covey vm inspect shows another node"
                : "add a node that can run it, or delete it with covey rm -f; then repeat the command")
    }

    /// Returns the VMs that have not left in time, or that no node can take.
    ///
    /// - Parameter old: Conditions from before the confirmation, which the controller may be about to lift.
    private func awaitFailover(from node: LostNode, ignoring old: [Condition]) async throws -> [VirtualMachine] {
        var left: [VirtualMachine] = []
        _ = try await poll {
            left = try await node.survivors()
            return left.filter { machine in
                guard let block = machine.failoverBlock, !old.contains(block) else { return true }
                return machine.replica != nil || block.reason != ErrorCode.exhausted.rawValue
            }.map(\.metadata.name)
        }
        return left
    }

    /// Repeats a check until nothing is pending or the time is up. Returns its last result.
    private func poll(_ pending: () async throws -> [String]) async throws -> [String] {
        let end = ContinuousClock.now + Self.patience
        while true {
            let left = try await pending()
            if left.isEmpty || ContinuousClock.now >= end { return left }
            try await Task.sleep(for: .milliseconds(250))
        }
    }
}
