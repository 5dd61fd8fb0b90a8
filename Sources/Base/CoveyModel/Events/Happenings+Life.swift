extension MachineStatus {
    /// What happened to a machine that runs: pauses, health, and what the daemon is about to do with it.
    func livingHappenings(since old: MachineStatus) -> [Happening] {
        var found: [Happening] = []
        if phase == .paused && old.phase == .running { found.append(Happening(.paused, "its vCPUs are paused")) }
        if phase == .running && old.phase == .paused { found.append(Happening(.resumed, "its vCPUs were resumed")) }
        if let health = news(.healthy, since: old) {
            switch health.state {
            case .yes: found.append(Happening(.healthy, "it is healthy"))
            case .no: found.append(Happening(.unhealthy, health.message))
            case .unknown: break
            }
        }
        if let expiring = news(.expiring, since: old) {
            found.append(Happening(.expiring, expiring.message, detail: expiring.reason))
        }
        if let refused = conditions.first(where: { $0.type == .egressDenied }),
            refused.message != old.conditions.first(where: { $0.type == refused.type })?.message
        {
            found.append(Happening(.egressDenied, refused.message))
        }
        if let kill = news(.outOfMemory, since: old) {
            found.append(Happening(.conditionChanged, kill.message, detail: kill.type.rawValue))
        }
        for type in [
            ConditionType.diskFull, ConditionType.failoverBlocked, ConditionType.replicated, ConditionType.gaveUp,
        ] {
            guard let changed = news(type, since: old) else { continue }
            found.append(Happening(.conditionChanged, changed.message, detail: type.rawValue))
        }
        if let idle = news(.idle, since: old) { found.append(Happening(.idle, idle.message)) }
        return found
    }

    /// A condition whose state or reason is another than before.
    private func news(_ type: ConditionType, since old: MachineStatus) -> Condition? {
        guard let condition = conditions.first(where: { $0.type == type }) else { return nil }
        let before = old.conditions.first { $0.type == type }
        return before?.state == condition.state && before?.reason == condition.reason ? nil : condition
    }
}
