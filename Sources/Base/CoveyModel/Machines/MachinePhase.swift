/// Where a machine is in its life.
package enum MachinePhase: String, Codable, Sendable, CaseIterable {
    case pending
    case scheduled
    case preparing
    case starting
    case running
    case paused
    case stopping
    case stopped
    case failed
    case deleting
    case unknown
}

extension MachinePhase {
    /// Whether no VMM has a machine's disks open, and none is about to.
    package var holdsNothing: Bool {
        switch self {
        case .pending, .stopped, .failed: true
        case .scheduled, .preparing, .starting, .running, .paused, .stopping, .deleting, .unknown: false
        }
    }

    /// Whether a machine that is wanted to run is on its way there.
    package var isBeginning: Bool {
        switch self {
        case .pending, .scheduled, .preparing, .starting: true
        case .running, .paused, .stopping, .stopped, .failed, .deleting, .unknown: false
        }
    }
}

/// The allowed transitions: the only place that knows them.
package struct MachineLifecycle: Hashable, Sendable {
    /// The current phase.
    package private(set) var phase: MachinePhase

    /// A life that is at a phase.
    package init(_ phase: MachinePhase) { self.phase = phase }

    /// Goes to a phase. Errors: ``ErrorCode/internalError`` for a transition that is not allowed.
    package mutating func move(to next: MachinePhase) throws(CoveyError) {
        guard next == phase || MachineLifecycle.successors(of: phase).contains(next) else {
            throw CoveyError(.internalError, "a VM that is \(phase.rawValue) cannot become \(next.rawValue)")
        }
        phase = next
    }

    /// The phases that may follow one. `unknown` is entered from every living phase when a daemon starts,
    /// until the machine was looked at; `deleting` can follow everything.
    package static func successors(of phase: MachinePhase) -> Set<MachinePhase> {
        switch phase {
        case .pending: [.scheduled, .stopped, .failed, .deleting]
        case .scheduled: [.preparing, .stopped, .failed, .deleting, .unknown]
        case .preparing: [.starting, .stopped, .failed, .deleting, .unknown]
        case .starting: [.running, .stopping, .stopped, .failed, .deleting, .unknown]
        case .running: [.paused, .stopping, .stopped, .preparing, .failed, .deleting, .unknown]
        case .paused: [.running, .stopping, .stopped, .preparing, .failed, .deleting, .unknown]
        case .stopping: [.stopped, .preparing, .failed, .deleting, .unknown]
        case .stopped: [.pending, .scheduled, .preparing, .failed, .deleting]
        case .failed: [.pending, .scheduled, .preparing, .stopped, .deleting]
        case .deleting: []
        case .unknown: [.running, .paused, .preparing, .stopping, .stopped, .failed, .deleting]
        }
    }
}

/// Exponential back-off with a ceiling.
package struct Backoff: Hashable, Sendable {
    /// The first delay.
    package var first: Duration
    /// The longest delay.
    package var ceiling: Duration

    /// Makes a back-off; by default 1 s doubling up to 5 min.
    package init(first: Duration = .seconds(1), ceiling: Duration = .seconds(300)) {
        self.first = first
        self.ceiling = ceiling
    }

    /// The delay before try `attempt`, counted from 0.
    package func delay(attempt: Int) -> Duration {
        var delay = first
        for _ in 0..<min(max(attempt, 0), 62) where delay < ceiling { delay *= 2 }
        return min(delay, ceiling)
    }
}

extension RestartPolicy {
    /// How often in a row an unhealthy VM without a policy is restarted.
    package static let unhealthyLimit = 10

    /// Whether a machine is started again after a run that ended so, `restarts` restarts after the user's last start.
    ///
    /// A stop by the user sticks; a reboot in the guest starts again whatever the policy.
    package func restarts(after end: RunEnd, exitCode: Int32?, restarts: Int) -> Bool {
        switch end {
        case .stopped, .suspended: return false
        case .rebooted: return true
        case .poweredOff: return self == .always
        case .programExited:
            if exitCode == 0 { return self == .always }
            return afterFailure(restarts)
        case .crashed, .vmmDied, .startFailed: return afterFailure(restarts)
        // The health check asks for the restart, so a policy only sets the limit.
        case .unhealthy: return self == .never ? restarts < Self.unhealthyLimit : afterFailure(restarts)
        // It comes back with its host, whatever the policy.
        case .hostDown: return false
        }
    }

    private func afterFailure(_ restarts: Int) -> Bool {
        switch self {
        case .never: false
        case .always: true
        case .onFailure(nil): true
        case .onFailure(let limit?): restarts < limit
        }
    }
}

extension MachinePhase {
    /// How a machine that is in this phase comes to run, for remedies.
    ///
    /// - Parameter machine: Its name.
    package func wayToRun(_ machine: String) -> String {
        switch self {
        case .paused: "resume it: covey vm resume \(machine)"
        case .failed: "for details: covey vm inspect \(machine)"
        case .pending, .scheduled, .preparing, .starting, .running, .stopping, .stopped, .deleting, .unknown:
            "start it: covey vm start \(machine)"
        }
    }
}

extension VirtualMachine {
    /// The remedy for a VM whose command has exited, where a start would run that again; nil for any other VM.
    package var finishedJobRemedy: String? {
        guard status.lastEnd == .programExited else { return nil }
        let name = metadata.name
        return "its command has exited, and starting it would run the command again; "
            + "get its output with covey logs \(name), and its files with covey cp \(name):PATH DEST"
    }

    /// The remedy for a request that needs this VM running.
    package var notRunningRemedy: String { finishedJobRemedy ?? status.phase.wayToRun(metadata.name) }
}
