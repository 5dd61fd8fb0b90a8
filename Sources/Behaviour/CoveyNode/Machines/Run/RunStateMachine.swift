internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyVMM

/// The state of one run, from the launch or adoption of its VMM to its exit. It has no clock and does no I/O.
///
/// All instants are on the monotonic clock.
struct RunStateMachine: Sendable {
    /// An input that can have effects.
    enum Event: Sendable {
        case vmm(VMMEvent)
        case guest(GuestEvent)
        /// A session was opened with a guest that was configured earlier.
        case reconnected(isReady: Bool)
        /// The response to ``Effect/loadRecord(isReady:)``.
        case recordLoaded(isReady: Bool, wasReady: Bool, waitingFor: String)
        case stopRequested(StopMode, because: RunEnd, grace: Duration)
    }

    /// A step for the ``RunSupervisor``. If one fails, the rest are skipped.
    enum Effect: Hashable, Sendable {
        case pauseLink(Bool)
        case notifyWaiters
        case closeSession
        case forgetSession
        case storeUnreachable(CoveyError)
        /// Fail the running execs, unless an agent reconnects soon.
        case awaitAgent
        case loadRecord(isReady: Bool)
        case storeStarting(String)
        case storeProbeFailure(String)
        case storeReady([TimelineStage])
        case storeOOMKill(String)
        case storeStopping
        /// No grace period has the guest kill its processes.
        case shutDownGuest(grace: Duration)
        /// Lets a guest that a full disk has paused repeat its write.
        case resumeGuest
        case kill
        case wake(after: Duration)
        case finish(ProcessExit?)
    }

    /// An input without effects: the result of something that the worker did.
    enum Fact: Sendable {
        /// The vCPUs ran for the first time.
        case cpusStarted(at: Duration)
        case paused(Bool)
        case agentConnected(version: String?, startup: Duration?)
        /// The guest of a pool's VM is ready to be claimed, with its processes still frozen.
        case warmedUp
        /// A warm VM was claimed, which begins its start.
        case claimed
        case awaits(GuestReadiness?)
        case setupFailed(CoveyError)
        case readyNotStored
        case unhealthy(Bool)
        case saving(Bool)
        case pauseFailed(CoveyError?)
        case suspendFailed(CoveyError?)
        case mainExited(Int32)
        case killed
    }

    struct Stop: Hashable, Sendable {
        var mode: StopMode
        /// When the next mode takes over.
        var deadline: Duration
        var because: RunEnd
        var isKilled = false
        /// When a guest that a full disk has paused runs again; nil if it does not wait for space.
        var retryAt: Duration?
    }

    /// How far the guest's workload is.
    private enum Stage: Sendable {
        case booting
        case serving(since: Duration)
        case ready(servingSince: Duration)
    }

    static let agentExited = CoveyError(
        .unavailable, "the guest agent has exited", remedy: "the VM keeps running; restart it if the agent stays down")
    /// How long a guest has to respond to a kill.
    static let killLimit = Duration.seconds(5)
    /// How much longer it may flush once it has announced its shutdown.
    private static let flushLimit = Duration.seconds(10)
    /// How often a stop that waits for disk space tries again.
    private static let stallRetry: Duration = .seconds(4)

    private let attachedAt: Duration
    private var stage = Stage.booting
    private var awaited: GuestReadiness?
    private var agentStartup: Duration?
    private var pausedAt: Duration?
    private var announcedEnd: RunEnd?
    private var observedEnd: RunEnd?
    /// Whether the guest announced a clean shutdown without saying which kind.
    private var isOrderly = false
    /// Whether the VMM has paused the guest because the host's disk is full.
    private var isStalled: Bool = false

    /// Nil for an adopted run.
    private(set) var cpusStartedAt: Duration?
    private(set) var agentConnectedAt: Duration?
    private(set) var agentVersion: String?
    /// The total of all completed pauses.
    private(set) var pausedFor = Duration.zero
    private(set) var stop: Stop?
    private(set) var exitCode: Int32?
    private(set) var notReadyReason: String?
    private(set) var isUnhealthy = false
    /// Whether the handshake is waiting for the VM to be claimed from its pool.
    private(set) var isWarm = false
    /// Whether a job is saving the memory.
    private(set) var isSaving = false
    private(set) var setupError: CoveyError?
    private(set) var pauseError: CoveyError?
    private(set) var suspendError: CoveyError?

    init(at now: Duration) { attachedAt = now }

    var isPaused: Bool { pausedAt != nil }
    /// Whether its stop cannot continue until the host's disk has space.
    var awaitsSpace: Bool { isStalled && stop?.retryAt != nil }
    /// Whether the workload has started, so that execs can run.
    var isServing: Bool { if case .booting = stage { false } else { true } }
    /// Whether the VM meets ``MachineSpec/ready``.
    var isReady: Bool { if case .ready = stage { true } else { false } }
    var isGoingDown: Bool { announcedEnd != nil || isOrderly || observedEnd != nil || stop != nil || exitCode != nil }
    /// Since when the vCPUs have run, as far as this daemon knows.
    var begunAt: Duration { cpusStartedAt ?? attachedAt }

    mutating func on(_ event: Event, at now: Duration) -> [Effect] {
        switch event {
        case .vmm(let event): return onVMM(event, at: now)
        case .guest(let event): return onGuest(event, at: now)
        case .reconnected(let isReady): return workloadStarted(isReady: isReady, at: now)
        case .recordLoaded(let isReady, let wasReady, let waitingFor):
            stage = .serving(since: now)
            // An adopted run stays ready; the guest reports again what has changed since.
            if isReady || wasReady && cpusStartedAt == nil || awaited == nil { return becomeReady(at: now) }
            return [.notifyWaiters, .storeStarting(notReadyReason.map { "not ready yet: \($0)" } ?? waitingFor)]
        case .stopRequested(let requested, let because, let grace):
            let mode = grace > .zero ? requested : max(requested, .kill)
            guard let current = stop else { return [.storeStopping] + begin(mode, because, grace: grace, at: now) }
            guard !current.isKilled else { return [] }
            let because = because == .stopped ? because : current.because
            if mode > current.mode { return begin(mode, because, grace: grace, at: now) }
            stop?.because = because
            if isStalled, mode == .graceful, because == .stopped { return awaitSpace(grace: grace, at: now) }
            stop?.retryAt = nil
            let isFlushing = current.mode == .kill && (announcedEnd != nil || isOrderly)
            let left = current.deadline + (isFlushing ? Self.flushLimit : .zero) - now
            if left > .zero { return [.wake(after: left)] }
            return begin(current.mode == .graceful ? .kill : .powerOff, because, grace: grace, at: now)
        }
    }

    /// A power-off would lose what the guest is flushing, so the stop's time does not run while it cannot write.
    private mutating func awaitSpace(grace: Duration, at now: Duration) -> [Effect] {
        let due: Duration = stop?.retryAt ?? now + Self.stallRetry
        let next: Duration = now < due ? due : now + Self.stallRetry
        stop?.retryAt = next
        stop?.deadline = next + max(grace, Self.killLimit)
        return (now < due ? [] : [.resumeGuest]) + [.wake(after: next - now)]
    }

    private mutating func begin(_ mode: StopMode, _ because: RunEnd, grace: Duration, at now: Duration) -> [Effect] {
        let (limit, effects): (Duration, [Effect]) =
            switch mode {
            case .graceful: (grace, [.wake(after: grace), .shutDownGuest(grace: grace)])
            case .kill: (Self.killLimit, [.wake(after: Self.killLimit), .shutDownGuest(grace: .zero)])
            case .powerOff: (.zero, [.kill])
            }
        stop = Stop(mode: mode, deadline: now + limit, because: because)
        return effects
    }

    mutating func note(_ fact: Fact, at now: Duration) {
        switch fact {
        case .cpusStarted(let at):
            cpusStartedAt = at
            pausedFor = .zero
        case .paused(true): pausedAt = pausedAt ?? now
        case .paused(false):
            pausedFor += now - (pausedAt ?? now)
            pausedAt = nil
            isStalled = false
        case .agentConnected(let version, let startup):
            agentVersion = version
            guard agentConnectedAt == nil else { return }
            agentConnectedAt = now
            agentStartup = startup
        case .warmedUp: isWarm = true
        case .claimed: (isWarm, cpusStartedAt, pausedFor, agentConnectedAt) = (false, now, .zero, now)
        case .awaits(let readiness): awaited = readiness
        case .setupFailed(let error): setupError = error
        case .readyNotStored: if case .ready(let since) = stage { stage = .serving(since: since) }
        case .unhealthy(let value): isUnhealthy = value
        case .saving(let value): isSaving = value
        case .pauseFailed(let error): pauseError = error
        case .suspendFailed(let error): suspendError = error
        case .mainExited(let code): exitCode = code
        case .killed: stop?.isKilled = true
        }
    }

    /// Why the run ended, once its VMM has exited.
    func end(_ exit: ProcessExit?) -> RunEnd {
        if let stop { return stop.because }
        if announcedEnd == .rebooted { return .rebooted }
        if exitCode != nil { return .programExited }
        // Some VMMs report every exit as a reset, so the guest's announcement wins.
        if announcedEnd == .poweredOff { return .poweredOff }
        if let observedEnd { return observedEnd == .crashed && isOrderly ? .rebooted : observedEnd }
        return exit == .exited(0) ? .poweredOff : .vmmDied
    }

    /// Limits a planned action to what the run allows: only a kill interrupts a save, and nothing cancels a stop.
    func constrain(_ planned: MachineAction, _ spec: MachineSpec) -> MachineAction {
        var action = planned
        if action == .suspend, spec.hold != nil, suspendError != nil {
            action = .stop(.graceful, because: spec.wanted == .stopped ? .stopped : .hostDown)
        }
        switch action {
        case .stop(.powerOff, _), .delete: return action
        // A guest that is being saved cannot be asked.
        case .stop(.kill, let because): return isSaving ? .stop(.powerOff, because: because) : action
        case .stop, .markForDeletion, .expire: return isSaving ? .nothing : action
        case .nothing, .wait, .copyDisk, .start, .acknowledgeStart, .suspend, .fork, .pause, .resume, .settle:
            if isSaving { return .nothing }
            return stop.map { .stop($0.mode, because: $0.because) } ?? action
        }
    }

    private mutating func onVMM(_ event: VMMEvent, at now: Duration) -> [Effect] {
        switch event {
        case .paused, .resumed:
            note(.paused(event == .paused), at: now)
            return [.pauseLink(isPaused)]
        case .diskFull: isStalled = true
        case .guestPoweredOff: observedEnd = .poweredOff
        case .guestReset: observedEnd = .crashed
        case .guestChannel(let isOpen):
            guard !isOpen, isServing, !isGoingDown else { break }
            return [.closeSession, .forgetSession, .notifyWaiters, .storeUnreachable(Self.agentExited), .awaitAgent]
        case .exited(let exit): return [.finish(exit)]
        }
        return []
    }

    private mutating func onGuest(_ event: GuestEvent, at now: Duration) -> [Effect] {
        switch event {
        case .configured, .execEnded, .health: break
        case .started: return workloadStarted(isReady: false, at: now)
        case .ready: return workloadStarted(isReady: true, at: now)
        case .notReady(let reason):
            guard !isReady else { break }
            notReadyReason = reason
            if isServing { return [.storeProbeFailure("not ready yet: \(reason)")] }
        case .outOfMemory(let message): return [.storeOOMKill(message)]
        case .rebooting: announcedEnd = .rebooted
        case .goingDown: isOrderly = true
        case .poweringOff: announcedEnd = announcedEnd ?? .poweredOff
        case .ended(let error):
            guard let error, !isGoingDown else { return [.forgetSession, .notifyWaiters] }
            return [.forgetSession, .notifyWaiters, .storeUnreachable(error)]
        }
        return []
    }

    private mutating func workloadStarted(isReady: Bool, at now: Duration) -> [Effect] {
        guard isServing else { return [.loadRecord(isReady: isReady)] }
        // With nothing to wait for, a serving run is not ready only because storing that failed.
        return isReady || awaited == nil ? becomeReady(at: now) : []
    }

    private mutating func becomeReady(at now: Duration) -> [Effect] {
        guard case .serving(let since) = stage else { return [] }
        stage = .ready(servingSince: since)
        return [.notifyWaiters, .storeReady(timeline(servingAt: since, readyAt: now))]
    }

    private func timeline(servingAt: Duration, readyAt: Duration) -> [TimelineStage] {
        guard let cpusStartedAt, let agentConnectedAt else { return [] }
        let boot = agentConnectedAt - cpusStartedAt
        // The guest's clock starts some time after its first instruction, so only its differences count.
        let agent = min(agentStartup ?? .zero, boot)
        var stages: [(String, Duration)] = [("kernel", boot - agent), ("agent", agent)]
        switch awaited {
        case .initSystem: stages.append(("init", readyAt - servingAt))
        case .probe: stages.append(("probe", readyAt - servingAt))
        case nil: break
        }
        stages.append(("ready", servingAt - agentConnectedAt))
        return stages.map { TimelineStage(stage: $0, milliseconds: $1.wholeMilliseconds) }
    }
}
