internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// The one that acts for a machine: takes letters, looks at what is wanted, and does the next thing.
///
/// No step waits for a guest or for another machine; what takes long comes back as a letter.
actor MachineWorker {
    let id: MachineID
    let host: MachineHost
    let networks: NetworkKeeper
    let channels: ExecChannels
    /// What was wanted of the machine before this worker was there.
    let early: EarlyOperations
    let logger: Logger
    nonisolated let mailbox = Mailbox<WorkerLetter>()
    /// Tells those who wait for the guest that something changed.
    nonisolated let readiness = Signal()

    var run: ActiveRun?
    var link: GuestLink?
    /// A VMM that is there and cannot be spoken to, and why.
    var unresponsive: String?
    var operations: [OperationID: Operation] = [:]
    private var alarm: Task<Void, Never>?
    /// Looks again when the machine's life wants it; nothing else takes its place.
    var lifeAlarm: (at: Duration, task: Task<Void, Never>)?
    /// When it is to look, on the measuring clock; nil where its life wants nothing.
    var nextLife: Duration?
    /// Whether what an earlier daemon, or a start that could not be undone, left was looked at.
    var recovered = false
    /// Whether that was attempted at least once; until then a nil ``run`` means nothing.
    private(set) var hasTriedRecovery = false
    /// Copies the disk that the machine begins with.
    var copying: Task<Void, Never>?
    /// Makes copies of the machine as it was at one moment.
    var forking: MakingCopies?
    /// When the CPUs stopped for the fork that is carried out, and whether the memory was written anew for it.
    var forkBegan: (template: TemplateID, at: Timestamp, copiesMemory: Bool)?
    /// How long they stood still for it.
    var stoodStill: Duration?
    /// When the next snapshot by a schedule is due, on the measuring clock; nil has to be found out.
    var snapshotDue: (schedule: SnapshotSchedule, at: Duration)?
    /// Merges layers below the machine's disk.
    var merging: Task<Void, Never>?
    /// When that failed, or left too many, on the measuring clock.
    var mergeFailedAt: Duration?
    /// Whether there are layers that the machine's disk needs no more.
    var hasSpareLayers = false
    /// A run that is over, until that is stored.
    var lastRun: EndedRun?
    /// How often the start that is wanted was put off.
    var startTries = 0
    private(set) var gone = false
    /// Whether the machine may not be deleted though its time is over.
    var expiryRefused = false

    init(
        _ id: MachineID, host: MachineHost, networks: NetworkKeeper, channels: ExecChannels, early: EarlyOperations
    ) {
        self.id = id
        self.early = early
        self.host = host
        self.networks = networks
        self.channels = channels
        var logger = host.logger
        logger[metadataKey: "vm"] = "\(id)"
        self.logger = logger
    }

    /// Works until the machine is deleted or the task is cancelled; machines go on either way.
    func work() async {
        mailbox.post(.look)
        for await _ in mailbox.rings {
            if Task.isCancelled { break }
            do {
                try await turn()
            } catch is FaultInjected {
                break
            } catch is CancellationError {
                break
            } catch {
                logger.error("machine worker failed", metadata: ["error": "\(error)"])
                // What may be left of a run is found in the way that a new daemon would find it.
                if run == nil { recovered = false }
                wake(after: .seconds(5))
            }
            if gone { break }
        }
        alarm?.cancel()
        await endCopying()
        await endForking()
        await endMerging()
        lifeAlarm?.task.cancel()
        await run?.release()
        await run?.vmm.detach()
        run = nil
    }

    private func turn() async throws {
        defer { readiness.notify() }
        if !recovered {
            defer {
                hasTriedRecovery = true
                readiness.notify()
            }
            try await recover()
            recovered = true
        }
        nextLife = nil
        expiryRefused = false
        try await absorbAll()
        if unresponsive != nil { try await retryAdoption() }
        if run?.health.isNews == true { try await showHealth() }
        // Each action changes what the next look sees; a machine that keeps moving comes back by a letter.
        for _ in 0..<8 {
            guard let machine = try await load() else {
                gone = true
                return
            }
            guard try await perform(next(machine), machine) else { break }
        }
        guard var machine = try await load() else {
            gone = true
            return
        }
        if try await followFork(machine), let news = try await load() { machine = news }
        try await settleOperations(machine)
        await followName(machine)
        try await finishLeaving(machine)
        try await followSpec(machine)
        try await followHealth(machine)
        try await followLayers(machine)
        try await followLife(machine)
        setLifeAlarm()
    }

    /// Takes in all letters that wait. One that fails holds no other up, and waits for the next turn where the store did
    /// not answer. Errors: the first one's.
    private func absorbAll() async throws {
        var (failure, left): ((any Error)?, [WorkerLetter]) = (nil, [])
        for letter in mailbox.take() {
            do {
                try await absorb(letter)
            } catch let error as FaultInjected {
                throw error
            } catch let error as CancellationError {
                throw error
            } catch {
                if letter.isRepeated && CoveyError.wrapping(error).isOutage { left.append(letter) }
                failure = failure ?? error
            }
        }
        mailbox.putBack(left)
        if let failure { throw failure }
    }

    private func load() async throws -> VirtualMachine? {
        do {
            return try await host.repositories.machines.get(id)
        } catch let error as CoveyError where error.code == .notFound {
            return nil
        }
    }

    private func next(_ machine: VirtualMachine) -> MachineAction {
        let presence: RunPresence =
            if let run {
                .alive(paused: run.paused, unwell: run.health.isUnwell, ending: run.isGoingDown)
            } else if unresponsive != nil { .unresponsive } else { .none }
        let planner = MachinePlanner(backoff: host.settings.backoff)
        let now = host.clock.now()
        let action = planner.next(machine.spec, machine.status, presence: presence, now: now)
        switch action {
        case .expire:
            guard expiryRefused else { return action }
            return carriedThrough(planner.planLife(machine.spec, machine.status, presence: presence, now: now))
        case .suspend where machine.spec.hold != nil && run?.suspendRefused != nil:
            return carriedThrough(.stop(forced: false, because: machine.spec.wanted == .stopped ? .stopped : .hostDown))
        case .nothing, .wait, .copyDisk, .start, .acknowledgeStart, .stop, .suspend, .fork, .pause, .resume, .settle,
            .markForDeletion, .delete:
            return carriedThrough(action)
        }
    }

    /// Does one action. Returns whether there may be another one at once.
    private func perform(_ action: MachineAction, _ machine: VirtualMachine) async throws -> Bool {
        switch action {
        case .nothing: return false
        case .wait(let until):
            wake(after: until.since(host.clock.now()))
            return false
        case .start(let reason): return try await start(machine, reason)
        case .acknowledgeStart:
            try await host.repositories.machines.updateStatus(id) { status in
                status.observedStart = machine.spec.startRequest
                status.observedGeneration = machine.metadata.generation
            }
            return true
        case .stop(let forced, let end): return try await stop(machine, forced: forced, because: end)
        case .suspend: return try await suspend(machine)
        case .fork: return try await fork(machine)
        case .pause: return try await pause(machine)
        case .resume: return try await unpause(machine)
        case .settle:
            try await host.repositories.machines.updateStatus(id) { status in
                try status.move(to: .stopped)
                // It comes back with its host, though it had not come to run.
                if machine.spec.hold != nil && machine.spec.wanted != .stopped { status.lastEnd = .hostDown }
                status.observedStart = machine.spec.startRequest
                status.observedRestart = machine.spec.restartRequest
                status.observedGeneration = machine.metadata.generation
            }
            return true
        case .copyDisk:
            try await copyDisk(machine)
            return false
        case .markForDeletion:
            _ = try await host.repositories.machines.updateSpec(id) { $0.deleting = true }
            return true
        case .expire: return try await expire(machine)
        case .delete:
            try await delete(machine)
            gone = true
            return false
        }
    }

    /// A stop that is under way cannot be taken back: what else is wanted comes after it.
    private func carriedThrough(_ action: MachineAction) -> MachineAction {
        if run?.saving != nil {
            // Its memory is being written: only what ends the machine does not wait for that.
            switch action {
            case .stop(forced: true, _), .delete: return action
            case .nothing, .wait, .copyDisk, .start, .acknowledgeStart, .stop, .suspend, .fork, .pause, .resume,
                .settle, .markForDeletion, .expire:
                return .nothing
            }
        }
        guard let stopping = run?.stopping else { return action }
        switch action {
        case .stop, .markForDeletion, .expire, .delete: return action
        case .nothing, .wait, .copyDisk, .start, .acknowledgeStart, .suspend, .fork, .pause, .resume, .settle:
            return .stop(forced: false, because: stopping.because)
        }
    }

    func move(to phase: MachinePhase) async throws {
        try await host.repositories.machines.updateStatus(id) { try $0.move(to: phase) }
    }

    /// Looks again after a time, unless something else happens before.
    func wake(after delay: Duration) {
        alarm?.cancel()
        let (clock, mailbox) = (host.clock, mailbox)
        alarm = Task {
            do { try await clock.sleep(max(delay, .milliseconds(1))) } catch { return }
            mailbox.post(.look)
        }
    }
}

extension MachineStatus {
    /// Goes to a phase by the rules of ``MachineLifecycle``.
    mutating func move(to next: MachinePhase) throws {
        var life = MachineLifecycle(phase)
        try life.move(to: next)
        phase = life.phase
    }
}
