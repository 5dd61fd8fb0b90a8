internal import CoveyModel

/// A replica as the planner judges it.
struct ReplicaView: Sendable {
    let machine: VirtualMachine
    let membership: ServiceMembership
    /// Whether it runs another version than the current one.
    var isOutdated = false
    /// Whether its node sends no heartbeats.
    var isSilent = false
    /// Whether it needs a successor on another node: its own is lost, is being emptied, or cannot start it.
    var isDisplaced = false
    /// Whether it has been ready for the service's minimum time.
    var isProven = false

    var id: MachineID { machine.metadata.id }
    var slot: Int { membership.slot }
    var isActive: Bool { membership.departure == nil && !machine.spec.deleting }
    var isReady: Bool {
        isActive && !isSilent && machine.takesConnections && machine.spec.wanted == .running && machine.spec.hold == nil
    }
    var needsSuccessor: Bool { isOutdated || isDisplaced }
    var hasData: Bool { !machine.spec.writableVolumes.isEmpty }

    /// Whether its disks have a current replica on another node, which it has made itself.
    var isProtected: Bool { hasCondition(.replicated) && machine.replica?.inherited == false }

    /// Whether it has stopped with writes that no backup has, and none has failed since.
    var owesBackup: Bool {
        guard machine.spec.backups != nil, hasData, machine.hasOwnDisk, !machine.hasFinalBackup else { return false }
        guard let failedAt = machine.status.backup?.failedAt, let endedAt = machine.status.endedAt else { return true }
        return failedAt < endedAt
    }

    /// What gives it the service's backup schedule, or takes a former one away; nil if it has the right one.
    func scheduleChange(in service: ServiceSpec) -> ServiceAction? {
        let own = machine.spec.backups
        guard var wanted = service.backups else { return own?.ofService == true ? .schedule(id, nil) : nil }
        guard let own else { return .schedule(id, wanted) }
        if own.ofService, own.hasSettings(of: wanted) { return nil }
        // A changed schedule must not hide that its backups are overdue.
        wanted.since = own.since
        return .schedule(id, wanted)
    }

    /// Whether a migration, a failover, a shutdown or an operator decides about it now, and not the service.
    var isOnHold: Bool {
        // After a restore, a newer version may have written to the volumes.
        if hasCondition(.diskMissing), hasData { return true }
        return machine.pendingMigration != nil || !isDisplaced && (isSilent || machine.spec.hold != nil)
    }

    /// Whether it will not run again by itself.
    var isBroken: Bool { machine.spec.wanted != .running || hasCondition(.diskMissing) }

    /// Lower is better.
    var rank: (Int, Int, MachineID) { (isReady ? 0 : 1, isDisplaced ? 1 : 0, id) }

    /// How its workload has failed; nil if it has not.
    var failure: String? {
        let status = machine.status
        if let health = status.conditions.first(where: { $0.type == .healthy && $0.state == .no }) {
            return "vm \(machine.metadata.name) is unhealthy: \(health.message)"
        }
        switch status.lastEnd {
        case .programExited, .crashed, .poweredOff, .startFailed, .unhealthy:
            return
                "vm \(machine.metadata.name) has failed: \(status.lastError?.message ?? status.lastEndSentence ?? "")"
        case nil, .stopped, .rebooted, .vmmDied, .hostDown, .suspended:
            return status.restarts > 0 ? "vm \(machine.metadata.name) had to be restarted" : nil
        }
    }

    /// Why it is not ready.
    var trouble: String {
        let name = machine.metadata.name
        if isSilent { return "the node of vm \(name) sends no heartbeats" }
        if hasCondition(.diskMissing) { return "vm \(name) is from before a restore; covey rm -f \(name) replaces it" }
        let cause =
            machine.status.unscheduled ?? machine.status.conditions.first { $0.type == .ready && $0.state == .no }
        return failure ?? "vm \(name) is not ready" + (cause.map { ": \($0.message)" } ?? "")
    }

    var summary: ServiceReplica {
        let state: ServiceReplica.State = !isActive ? .leaving : isSilent ? .unreachable : isReady ? .ready : .starting
        return ServiceReplica(name: machine.metadata.name, slot: slot, version: membership.version, state: state)
    }

    func hasCondition(_ type: ConditionType) -> Bool {
        machine.status.conditions.contains { $0.type == type && $0.state == .yes }
    }
}
