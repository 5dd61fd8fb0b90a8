internal import CoveyModel

extension ServiceStatus {
    /// The status that a service's replicas give it.
    init(of service: ReplicatedService, _ slots: SlotPlan, obstacle: String?) {
        let spec = service.spec
        let active = slots.active
        self = service.status
        observedGeneration = service.metadata.generation
        replicas = slots.replicas.map(\.summary)
        ready = active.count(where: \.isReady)
        updated = active.count { $0.isReady && !$0.isOutdated }
        if slots.isComplete { rolledOutVersion = spec.current.number }
        var schedules = backups ?? [:]
        for replica in active {
            let own = replica.machine.spec.backups
            schedules["\(replica.slot)"] = own?.ofService == false ? own : nil
        }
        backups = schedules.isEmpty ? nil : schedules

        let isRolledOut = rolledOutVersion == spec.current.number
        let hasOutdated = slots.replicas.contains { $0.isOutdated && ($0.isActive || !$0.isSilent) }
        if spec.deleting {
            phase = .deleting
        } else if hasOutdated || !isRolledOut && spec.latestVersion > 1 {
            phase = spec.current.number < spec.latestVersion ? .rollingBack : .updating
        } else {
            let isExact = active.map(\.slot) == (0..<spec.replicas).map { $0 + 1 } && ready == spec.replicas
            phase = isRolledOut && isExact && !slots.hasDepartures ? .running : .converging
        }
        message = obstacle ?? (phase == .running ? nil : Self.waiting(in: slots, spec))
    }

    private static func waiting(in slots: SlotPlan, _ spec: ServiceSpec) -> String? {
        if let unready = slots.active.first(where: { !$0.isReady }) { return unready.trouble }
        if let leaving = slots.replicas.first(where: { !$0.isActive && (!$0.isSilent || $0.hasData) }) {
            if leaving.isSilent { return leaving.trouble }
            let name = leaving.machine.metadata.name
            if leaving.machine.status.phase.holdsNothing, leaving.hasData {
                return "vm \(name) is saving its last writes"
            }
            let isDraining = [.withdrawing, .draining].contains(leaving.membership.departure)
            return "vm \(name) is \(isDraining ? "finishing its connections" : "stopping")"
        }
        if let machine = slots.unprotected?.machine {
            return "vm \(machine.metadata.name) is not replicated yet"
                + (machine.whyUnprotected.map { ": \($0)" } ?? "")
        }
        let fresh = slots.active.first { !$0.isProven && !$0.isOutdated }
        return fresh.map { "vm \($0.machine.metadata.name) must stay ready for \(spec.minReady.text)" }
    }
}
