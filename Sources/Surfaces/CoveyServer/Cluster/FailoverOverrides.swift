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

    /// Has the HA VMs of a host that is off fail over without the usual wait. Returns the writes that they lose.
    func evacuate(_ node: Node) async throws -> [String] {
        let (name, now) = (node.metadata.name, context.repositories.now())
        let before = try await context.repositories.moves.stranded(on: node.metadata.id, isConfirmed: true)
        // The confirmation lifts these blocks, once the controller has seen it.
        let wasConfirmed = try await fencing.marks()[node.metadata.id]?.isConfirmed == true
        let lifted = before.filter { !wasConfirmed && $0.failoverObstacle(at: now)?.canBeOverridden == true }
            .flatMap(\.status.conditions)
        guard try await fencing.fence(node, terms: nil) else {
            throw CoveyError(
                .conflict, "node \(name) sends heartbeats, so its host is not off",
                remedy: "move its VMs with covey node drain \(name), and remove it without --force")
        }
        var (stuck, left) = ([String](), [VirtualMachine]())
        _ = try await poll {
            left = try await context.repositories.moves.stranded(on: node.metadata.id, isConfirmed: true)
            let blocks = left.map {
                $0.status.conditions.first { $0.type == Condition.failoverBlocked && !lifted.contains($0) }?.message
            }
            stuck = zip(left, blocks).map { "vm \($0.metadata.name)\($1.map { " (\($0))" } ?? "")" }
            return blocks.contains(nil) ? stuck : []
        }
        let staying = Set(left.map(\.metadata.id))
        let losses = before.filter { $0.spec.task == nil && !$0.hasFinalReplica && !staying.contains($0.metadata.id) }
            .map { "writes of vm \($0.metadata.name), which starts from \($0.failoverSource(at: now))" }
        guard stuck.isEmpty else {
            // A repeat of the command no longer sees the VMs that have left.
            let lost = losses.map { "; lost: \($0)" }.joined()
            throw CoveyError(
                .conflict, "cannot fail over \(stuck.prefix(5).joined(separator: ", "))\(lost)",
                remedy: "make room on another node, or delete with covey rm -f; then repeat the command")
        }
        return losses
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
