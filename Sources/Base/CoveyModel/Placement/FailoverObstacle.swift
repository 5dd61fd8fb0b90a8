/// Why a VM's data on the other nodes is not enough for a failover.
package enum FailoverObstacle: Hashable, Sendable {
    /// It has no replica, or one that lacks a volume.
    case incomplete
    /// Its replica lacks writes that were not lost in a crash.
    case outdated
    /// Its replica is older than ``MachineSpec/replicaAgeLimit``.
    case tooOld(limit: Duration)
    /// It is not replicated, and its host was shut down in order with its only disk.
    case shutDown

    /// Whether an operator's confirmation that the host is lost lets the VM fail over all the same.
    package var canBeOverridden: Bool { self != .incomplete }

    /// For a condition.
    package var reason: String {
        switch self {
        case .incomplete: "Incomplete"
        case .outdated: "Outdated"
        case .tooOld: "TooOld"
        case .shutDown: "ShutDown"
        }
    }

    /// For people.
    package var message: String {
        switch self {
        case .incomplete: "it has no complete replica yet"
        case .outdated: "its replica is from before it was stopped or its disks were changed"
        case .tooOld(let limit): "its replica is more than \(limit.text) old"
        case .shutDown: "its host was shut down, and has the only copy of its disk"
        }
    }
}

extension VirtualMachine {
    /// The replica that a failover starts from.
    package var replica: ReplicaStatus? { spec.replicationInterval == nil ? nil : status.replica }

    /// Whether its replica was taken after its last run, and has every write.
    package var hasFinalReplica: Bool {
        guard let replica, !replica.outdated, !beginsAsCopy else { return false }
        return replica.afterRun == status.runGeneration && Set(spec.volumeIDs).isSubset(of: replica.volumes)
    }

    /// The most time whose writes a failover loses; nil if there is no replica.
    package func replicaLag(at now: Timestamp) -> Duration? {
        guard let replica else { return nil }
        if hasFinalReplica { return .zero }
        // A VM writes nothing once it has ended, or has been found ready to fail over.
        let blocked = failoverBlock?.since
        let ended = status.phase.holdsNothing && replica.afterRun != status.runGeneration ? status.endedAt : nil
        // Nor did it write between a final replica and its next start.
        let started = replica.afterRun == status.runGeneration - 1 && !replica.outdated ? status.startedAt : nil
        return max(
            min(now, blocked ?? now, ended ?? now).since(max(replica.takenAt, started ?? replica.takenAt)), .zero)
    }

    /// What keeps this HA VM from failing over, apart from the state of the other nodes. Nothing else decides that.
    ///
    /// - Parameter hold: How long its node may have let it run without contact with the store.
    package func failoverObstacle(at now: Timestamp, hold: Duration = .zero) -> FailoverObstacle? {
        if spec.replicationInterval == nil, spec.volumes.isEmpty { return spec.hold == nil ? nil : .shutDown }
        guard let replica, Set(spec.volumeIDs).isSubset(of: replica.volumes) else { return .incomplete }
        if hasFinalReplica { return nil }
        // Its service has stopped it only to start another, so the loss of its host is a crash like any other.
        let isReplaced = spec.service?.departure != nil && !(replica.inherited && replica.outdated)
        let isStopped = spec.wanted == .stopped && !spec.sleeps
        if spec.hold != nil || !isReplaced && (replica.outdated || isStopped) { return .outdated }
        guard let limit = spec.replicaAgeLimit, let lag = replicaLag(at: now), lag > limit else { return nil }
        // A fenced VM writes nothing, however long the cluster takes to act. So the default limit counts only the time
        // for which its node has seen it run, or has had leave to run it unseen.
        let hasRun =
            status.conditions.contains { $0.type == .replicaBehind }
            || hold + (spec.replicationInterval ?? .zero) > limit
        return hasRun || spec.maxReplicaAge != nil ? .tooOld(limit: limit) : nil
    }

    /// Sets or clears ``ConditionType/replicaBehind``. Only the VM's own node knows that it still runs.
    package mutating func reviewReplicaAge(at now: Timestamp) {
        guard let limit = spec.replicaAgeLimit, let lag = replicaLag(at: now), lag > limit else {
            return status.conditions.clear(.replicaBehind)
        }
        status.conditions.set(
            Condition(
                type: .replicaBehind, state: .yes, reason: "TooOld",
                message: "its replica lacks more than \(limit.text) of writes, so it would not fail over", since: now))
    }

    /// What a failover would start it from, and what that loses: `its replica of …: up to 42s of writes are lost`.
    package func failoverSource(at now: Timestamp) -> String {
        guard let replica, let lag = replicaLag(at: now) else { return "its image" }
        let start =
            (replica.inherited ? "its image, and its volumes' replica" : "its replica") + " of \(replica.takenAt)"
        if hasFinalReplica, replica.inherited { return "\(start): no writes are lost" }
        if hasFinalReplica { return "\(start), which was taken after it had stopped: no writes are lost" }
        if replica.afterRun == status.runGeneration { return "\(start): later changes of its disks are lost" }
        return "\(start): up to \(Duration.seconds(lag.components.seconds + 1).text) of writes are lost"
    }

    /// Why it waits for its lost node; nil if it does not.
    package var failoverBlock: Condition? { status.conditions.first { $0.type == .failoverBlocked } }

    /// Why this HA VM would not survive the loss of its node, by its conditions; nil if it would, or is not HA.
    package var whyUnprotected: String? {
        guard spec.isHighlyAvailable, !spec.deleting, status.node != nil else { return nil }
        let type = spec.replicationInterval == nil ? ConditionType.standby : ConditionType.replicated
        let found = failoverBlock ?? status.conditions.first { $0.type == type && $0.state == .no }
        // Without a replica, no obstacle depends on the time.
        let obstacle = spec.replicationInterval == nil ? failoverObstacle(at: metadata.createdAt) : nil
        return found?.message ?? obstacle?.message
    }
}
