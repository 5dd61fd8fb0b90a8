internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes

/// The events of containers, derived from the changes of their VMs.
enum EventRoutes {
    static let all = [Route("GET /events", streams: true, watch)]

    private static func watch(_ call: Call) async throws {
        let filters = try call.filters("type", "event", "container", "label", "image")
        guard filters.allows("type", "container") else {
            throw CoveyError.refusing("events of other types than container", "use covey events")
        }
        let (since, until) = try (call.time("since"), call.time("until"))
        let isPast = until.map { $0 <= wallClockTime() } ?? false
        let (known, isSynced) = (Guarded([MachineID: Container]()), Guarded(false))
        try await run(until: isPast ? nil : until) {
            try await call.client.machines.watch { change -> Void? in
                var events: [ContainerEvent] = []
                switch change {
                case .changed(let machine):
                    guard let new = Container(machine) else { return nil }
                    events = ContainerEvent.between(
                        known.use { $0.updateValue(new, forKey: machine.metadata.id) }, new, at: wallClockTime())
                    // Of the past, a VM's record has its creation and its last run.
                    if !isSynced.use({ $0 }) {
                        events.removeAll { since == nil || $0.time < since ?? $0.time || $0.time > until ?? $0.time }
                    }
                case .deleted(let id, _):
                    guard let old = known.use({ $0.removeValue(forKey: id) }) else { return nil }
                    if old.machine.isUp {
                        let code = try await ifFound { try await call.client.machines.waitForExit(old.vm) } ?? 137
                        events.append(ContainerEvent("die", old, at: wallClockTime(), exitCode: Int(code)))
                    }
                    events.append(ContainerEvent("destroy", old, at: wallClockTime()))
                case .synced:
                    isSynced.use { $0 = true }
                    try await call.begin()
                    if isPast { return () }
                }
                for event in events where event.matches(filters) { try await call.emit(event.json) }
                return nil
            }
        }
        try await call.begin()
        try await call.exchange.endStream()
    }
}

struct ContainerEvent: Sendable {
    let action: String
    let container: Container
    let time: Timestamp
    let exitCode: Int?

    init(_ action: String, _ container: Container, at time: Timestamp, exitCode: Int? = nil) {
        (self.action, self.container, self.time, self.exitCode) = (action, container, time, exitCode)
    }

    /// What has happened between two states. A watch may skip states, and even a whole run.
    static func between(_ old: Container?, _ new: Container, at now: Timestamp) -> [ContainerEvent] {
        var events: [ContainerEvent] = []
        func add(_ action: String, _ time: Timestamp? = nil, code: Int? = nil) {
            events.append(ContainerEvent(action, new, at: old == nil ? time ?? now : now, exitCode: code))
        }
        let (before, after) = (old?.machine, new.machine)
        let (wasUp, wasPaused) = (before?.isUp == true, before?.isPaused == true)
        let hasRun = after.run != before?.run && after.status.lastEnd != nil
        let isNewRun =
            wasUp ? after.run != before?.run && !wasPaused && before?.isDormant != true : after.isUp || hasRun
        if old == nil { add("create", after.metadata.createdAt) }
        if let old, old.name != new.name { add("rename") }
        if isNewRun, wasUp { add("die", code: before?.status.exitCode.map(Int.init) ?? 137) }
        if isNewRun { add("start", after.status.startedAt) }
        if let before, isNewRun, before.status.observedRestart != after.status.observedRestart { add("restart") }
        if after.isUp, wasPaused != after.isPaused { add(wasPaused ? "unpause" : "pause") }
        if after.isUp, let health = new.health, health != "starting", health != old?.health {
            add("health_status: \(health)")
        }
        if !after.isUp, wasUp || isNewRun {
            add(
                "die", after.status.endedAt,
                code: after.status.lastEnd == nil && after.status.exitCode == nil ? 137 : after.exitCode)
            if after.status.lastEnd == .stopped, !after.willRunAgain { add("stop", after.status.endedAt) }
        }
        return events
    }

    func matches(_ filters: Filters) -> Bool {
        filters.allows("event") { $0 == action || $0 == action.halves(":").name }
            && filters.allows("image", container.isOf)
            && filters.allows("container") { $0 == container.name || container.id.hasPrefix($0) }
            && filters.allows(labels: container.labels, created: time)
    }

    var json: JSONValue {
        var attributes = container.labels.merging(["name": container.name, "image": container.image]) { $1 }
        attributes["exitCode"] = exitCode.map(String.init)
        return .fields([
            "Type": "container", "Action": action,
            "Actor": JSONValue.fields(["ID": container.id, "Attributes": attributes]), "scope": "local",
            "time": time.seconds, "timeNano": time.milliseconds * 1_000_000, "status": action, "id": container.id,
            "from": container.image,
        ])
    }
}
