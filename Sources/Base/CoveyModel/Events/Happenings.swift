/// What a change of what was seen tells: pure, so that each change has its events in its own transaction.
extension MachineStatus {
    /// What happened between an older status and this one.
    package func happenings(since old: MachineStatus) -> [Happening] {
        var found: [Happening] = []
        if old.phase == .pending && (phase == .scheduled || phase == .preparing) {
            found.append(Happening(.scheduled, "scheduled on node \(node.map { "\($0)" } ?? "unknown")"))
        }
        if restarts > old.restarts {
            let end = old.lastEnd?.sentence ?? "it stopped"
            found.append(Happening(.restarting, "restart \(restarts) after \(end)"))
        }
        if phase == .running && old.phase == .starting {
            found.append(Happening(.started, "run \(runGeneration) started on \(driver?.rawValue ?? "its driver")"))
        }
        if isReady && !old.isReady { found.append(Happening(.ready, "it is ready")) }
        found += livingHappenings(since: old)
        // What is kept for a fork goes on at once: nothing has ended.
        if let lastEnd, endedAt != old.endedAt, suspended?.template == nil { found.append(ending(lastEnd)) }
        if let lost = conditions.first(where: { $0.type == .shares && $0.state == .no }),
            !old.conditions.contains(where: { $0.type == lost.type && $0.message == lost.message })
        {
            found.append(Happening(.conditionChanged, lost.message, detail: lost.reason))
        }
        if let waiting = unscheduled, waiting.reason != old.unscheduled?.reason {
            found.append(Happening(.conditionChanged, waiting.message, detail: waiting.reason))
        }
        return found
    }

    /// How the last run ended, for people; nil before the first end.
    package var lastEndSentence: String? { lastEnd.map { sentence(of: $0) } }

    private func sentence(of end: RunEnd) -> String {
        end == .programExited ? "its command exited with code \(exitCode ?? 0)" : end.sentence
    }

    private var isReady: Bool { conditions.contains { $0.type == .ready && $0.state == .yes } }

    private func ending(_ end: RunEnd) -> Happening {
        switch end {
        case .programExited, .stopped, .poweredOff, .rebooted, .suspended, .unhealthy, .hostDown:
            Happening(.stopped, sentence(of: end))
        case .crashed, .vmmDied: Happening(.crashed, lastError?.message ?? end.sentence)
        case .startFailed: Happening(.startFailed, lastError?.message ?? end.sentence)
        }
    }
}

extension RunEnd {
    fileprivate var sentence: String {
        switch self {
        case .programExited: "its command exited"
        case .stopped: "it was stopped on request"
        case .poweredOff: "the guest powered off"
        case .rebooted: "the guest rebooted"
        case .crashed: "the guest crashed"
        case .vmmDied: "its VMM exited"
        case .startFailed: "it failed to start"
        case .unhealthy: "it was unhealthy"
        case .hostDown: "its host shut down"
        case .suspended: "it was suspended"
        }
    }
}

extension ImageStatus {
    /// What happened between an older status and this one.
    package func happenings(since old: ImageStatus) -> [Happening] {
        guard state != old.state else { return [] }
        return switch state {
        case .ready: [Happening(.imageReady, "it is ready" + (size.map { ", \($0.rounded)" } ?? ""))]
        case .failed: [Happening(.imageFailed, lastError?.message ?? "it could not be created")]
        case .pending, .building, .deleting: []
        }
    }
}

extension OperationStatus {
    /// What happened between an older status and this one.
    package func happenings(since old: OperationStatus, _ kind: OperationKind) -> [Happening] {
        guard state == .failed, old.state != .failed else { return [] }
        return [
            Happening(
                .operationFailed, "\(kind.rawValue) failed: \(error?.message ?? "no reason reported")",
                detail: kind.rawValue)
        ]
    }
}

extension [Condition] {
    /// Which conditions have another state than in an older list.
    package func happenings(since old: [Condition]) -> [Happening] {
        var found = compactMap { condition -> Happening? in
            guard old.first(where: { $0.type == condition.type })?.state != condition.state else { return nil }
            return Happening(
                .conditionChanged,
                "\(condition.type) is \(condition.state.rawValue): \(condition.reason): \(condition.message)",
                detail: condition.type.rawValue)
        }
        for condition in old where !contains(where: { $0.type == condition.type }) {
            found.append(
                Happening(.conditionChanged, "condition \(condition.type) was cleared", detail: condition.type.rawValue)
            )
        }
        return found
    }
}
