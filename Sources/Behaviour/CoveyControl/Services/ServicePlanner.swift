package import CoveyModel

package enum ServiceAction: Hashable, Sendable {
    case create(slot: Int)
    /// Withdraws a replica, if its successor would fit in its place.
    case makeRoom(MachineID, slot: Int)
    case advance(MachineID, to: ServiceMembership.Departure)
    /// Asks for the last backup of a stopped replica whose slot is given up.
    case backUp(MachineID)
    case schedule(MachineID, BackupSchedule?)
    case delete(MachineID)
    case rollBack(because: String)
    case removeService
}

/// Decides the next step for one service. It has no clock and does no I/O.
///
/// It remembers only since when it has seen each fact, so a new leader repeats a wait, and never skips one.
package struct ServicePlanner: Sendable {
    package struct Plan: Sendable {
        package var actions: [ServiceAction]
        package var status: ServiceStatus
        /// When time alone changes the plan.
        package var wake: Duration?
    }

    /// How long a node must have been silent before its replicas are replaced.
    package static let patience = Duration.seconds(5)
    /// How long a withdrawal waits for a node that does not confirm it, such as one whose daemon restarts.
    package static let withdrawalLimit = Duration.seconds(20)
    /// The restarts after which a replica without a version to return to counts as stalled.
    private static let restartLimit = 3
    /// How long the last backup of a slot may take.
    private static let backupLimit = Duration.seconds(3600)

    private enum Fact: Hashable {
        case ready(MachineID, restarts: Int)
        case unready(MachineID)
        case silent(NodeID)
        case departure(MachineID, ServiceMembership.Departure)
        case backingUp(MachineID)
        case noProgress(generation: Int64, proven: Int)
    }

    private var seen = Sightings<Fact>()

    package init() {}

    /// - Parameters:
    ///   - obstacle: Why an action of the last plan has failed.
    ///   - now: A monotonic instant after the state was read.
    package mutating func plan(_ state: ServiceState, obstacle: String? = nil, at now: Duration) -> Plan {
        seen.beginRound(at: now)
        let service = state.service
        let replicas = state.replicas.compactMap { judge($0, in: state) }.sorted { ($0.slot, $0.id) < ($1.slot, $1.id) }
        let slots = SlotPlan(service.spec, replicas)
        var status = ServiceStatus(of: service, slots, obstacle: obstacle)
        var actions = replicas.compactMap { departureStep(of: $0, in: state) }
        if service.spec.deleting {
            let isEmpty = replicas.allSatisfy { $0.machine.spec.deleting && $0.isSilent }
            return Plan(actions: isEmpty ? [.removeService] : actions, status: status, wake: seen.wake)
        }
        actions += slots.active.compactMap { $0.scheduleChange(in: service.spec) }
        let isStuck = isStuck(service, slots)
        let candidates = replicas.filter { $0.isActive && !$0.isOutdated && !$0.isSilent && !$0.isDisplaced }
        let timeout = "no progress for \(service.spec.progressDeadline.text): \(status.message ?? "unknown reason")"
        if service.rollsBackOnFailure, !slots.isComplete,
            let reason = candidates.lazy.compactMap(\.failure).first ?? (isStuck ? timeout : nil)
        {
            actions.append(.rollBack(because: reason))
        } else {
            let isLooping = candidates.contains { !$0.isReady && $0.machine.status.restarts >= Self.restartLimit }
            if isStuck || isLooping { status.phase = .stalled }
            actions += slots.actions
        }
        return Plan(actions: actions, status: status, wake: seen.wake)
    }

    private mutating func judge(_ machine: VirtualMachine, in state: ServiceState) -> ReplicaView? {
        guard let membership = machine.spec.service else { return nil }
        let spec = state.service.spec
        var replica = ReplicaView(machine: machine, membership: membership)
        replica.isOutdated = membership.version != spec.current.number
        var mustMove = membership.evicted && machine.status.node.map(state.closedNodes.contains) == true
        if let node = machine.status.node, let announced = state.silentNodes[node] {
            replica.isSilent = true
            mustMove = seen.has(.silent(node), lasted: max(Self.patience, announced)) || mustMove
        } else if replica.isReady {
            replica.isProven = seen.has(.ready(replica.id, restarts: machine.status.restarts), lasted: spec.minReady)
        } else if replica.isActive, seen.has(.unready(replica.id), lasted: spec.replacementLimit) {
            mustMove = mustMove || machine.status.unscheduled != nil || machine.status.lastEnd == .startFailed
        }
        replica.isDisplaced = mustMove && machine.isReplaceable
        return replica
    }

    private mutating func departureStep(of replica: ReplicaView, in state: ServiceState) -> ServiceAction? {
        let spec = state.service.spec
        let id = replica.id
        guard !replica.machine.spec.deleting else { return nil }
        guard let step = replica.membership.departure else { return spec.deleting ? .advance(id, to: .stopping) : nil }
        // One with data fails over first, or its volumes would stay on the lost node.
        if replica.isSilent { return spec.deleting || !replica.hasData ? .delete(id) : nil }
        let phase = replica.machine.status.phase
        switch step {
        case .stopping:
            guard phase.holdsNothing else { return nil }
            guard !spec.deleting, replica.slot > spec.replicas, replica.owesBackup,
                !seen.has(.backingUp(id), lasted: Self.backupLimit)
            else { return .delete(id) }
            return .backUp(id)
        case _ where phase != .running || spec.deleting: return .advance(id, to: .stopping)
        case .withdrawing:
            let isDone = state.withdrawn.contains(id) || seen.has(.departure(id, step), lasted: Self.withdrawalLimit)
            return isDone ? .advance(id, to: .draining) : nil
        case .draining:
            let isDone = replica.hasCondition(.drained) || seen.has(.departure(id, step), lasted: spec.drainTimeout)
            return isDone ? .advance(id, to: .stopping) : nil
        }
    }

    /// The time that old replicas take to leave does not count, nor that which new ones take to copy their disks.
    private mutating func isStuck(_ service: ReplicatedService, _ slots: SlotPlan) -> Bool {
        guard !slots.isComplete, !slots.hasDepartures, slots.unprotected == nil else { return false }
        let fact = Fact.noProgress(generation: service.metadata.generation, proven: slots.provenSlots)
        let isProving = slots.replicas.contains { $0.isReady && !$0.isProven }
        return seen.has(fact, lasted: service.spec.progressDeadline + (isProving ? service.spec.minReady : .zero))
    }
}
