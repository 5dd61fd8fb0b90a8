import CoveyControl
import CoveyGuardProtocol
import CoveyModel
import CoveyRepositories
import CoveyTesting

@testable import CoveyNode

/// A host of the ``ClusterSimulation`` with its guard and its daemon.
///
/// The heartbeat, the presence lease, the watch and the guard's rules are the product's. The VMMs and the steps of the
/// workers are models, whose writes are those of a real worker.
final class SimulatedNode: @unchecked Sendable {
    struct VMM {
        let generation: Int64
        var isRunning = false
    }

    private final class Daemon: @unchecked Sendable {
        let connection: SimulatedConnection
        let repositories: Repositories
        let heartbeat: Heartbeat
        var beating: Task<Void, Never>?
        var health = NodeHealth()
        /// The VMs that its watch has reported.
        var bound: Set<MachineID> = []
        /// Those that need a worker although their VMM may be running.
        var changed: Set<MachineID> = []
        var busy: Set<MachineID> = []

        init(_ connection: SimulatedConnection, _ repositories: Repositories, _ heartbeat: Heartbeat) {
            (self.connection, self.repositories, self.heartbeat) = (connection, repositories, heartbeat)
        }
    }

    /// How often the guard checks its deadline, in milliseconds.
    static let guardInterval = 200

    let number: Int
    let faults = HostFaults()
    private(set) var vmms: [MachineID: VMM] = [:] {
        didSet {
            for (id, vmm) in oldValue where vmm.isRunning && vmms[id]?.isRunning != true { world.didStop(id, on: self) }
        }
    }
    /// Whether the guard has been frozen since it last checked its deadline.
    private(set) var isGuardBehind = false
    private unowned let world: ClusterSimulation
    private var fence = FenceDeadline()
    private var daemon: Daemon?
    /// The results of commands, on its disk.
    private var results: [MachineID: AttemptResult] = [:]
    private var lastEpoch: NodeHealth.LastEpoch?
    private var time: VirtualTime { world.time }
    private var uptime: Duration { faults.clockRate == 100 ? time.now : time.now * faults.clockRate / 100 }
    private var wallClock: Timestamp { time.wallClock.advanced(by: faults.wallClockOffset) }
    var id: NodeID { nodeID(number) }

    init(_ number: Int, in world: ClusterSimulation) { (self.number, self.world) = (number, world) }

    func start() {
        world.restarting(on: self) { [self] in try await runDaemon($0) }
        time.spawn { [self] in
            while !world.isOver {
                if time.now >= faults.guardFrozenUntil { enforceFence() }
                await time.sleep(milliseconds: Self.guardInterval)
            }
        }
    }

    // MARK: Faults

    func cut(for duration: Duration) { faults.cutUntil = time.now + duration }

    func freezeDaemon(for duration: Duration) {
        faults.daemonFrozenUntil = max(faults.daemonFrozenUntil, time.now + duration)
    }

    /// This is also a suspend of the host, as far as the fence can tell: its clock counts both.
    func freezeDaemonAndGuard(for duration: Duration) {
        freezeDaemon(for: duration)
        (faults.guardFrozenUntil, isGuardBehind) = (faults.daemonFrozenUntil, true)
    }

    func killDaemon(for duration: Duration) {
        faults.downUntil = time.now + duration
        daemon?.connection.kill()
    }

    /// Stops the daemon in order.
    func stopDaemon(for duration: Duration) {
        faults.downUntil = time.now + duration
        daemon?.beating?.cancel()
    }

    func powerOff(for duration: Duration) {
        killDaemon(for: duration)
        (vmms, fence, lastEpoch) = ([:], FenceDeadline(), nil)
    }

    func crashVMM(of id: MachineID) { vmms[id] = nil }

    // MARK: The guard

    private func enforceFence() {
        if uptime >= fence.deadline {
            for id in vmms.keys where fence.forbids("\(id)", at: uptime) { vmms[id] = nil }
        }
        guard isGuardBehind, time.now >= faults.guardFrozenUntil else { return }
        isGuardBehind = false
        for (id, vmm) in vmms where vmm.isRunning { world.checkRunsOnly(id, on: self) }
    }

    private func tellGuard(_ change: FenceChange) -> Bool {
        defer { enforceFence() }
        return fence.apply(change) { name in vmms.keys.contains { "\($0)" == name } }
    }

    // MARK: The daemon

    private var clock: SimulatedClock {
        SimulatedClock(time: time, read: { [self] in uptime }, stalledUntil: { [faults] in faults.daemonFrozenUntil })
    }

    private func runDaemon(_ connection: SimulatedConnection) async throws {
        let repositories = try await world.open(connection) { [self] in wallClock }
        let daemon = Daemon(connection, repositories, makeHeartbeat(connection, repositories))
        self.daemon = daemon
        var record = Node.simulated("n\(number)", id: id, cpus: ClusterSimulation.cpus, memory: .gibibytes(64))
        record.status.address = NodeAddress(ip: .v4(IPv4Address(bits: UInt32(number))))
        try await repositories.nodes.claim("n\(number)", for: id)
        try await repositories.nodes.register(record)
        let beating = time.spawn { try? await daemon.heartbeat.run() }
        daemon.beating = beating
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                await withTaskCancellationHandler {
                    await beating.value
                } onCancel: {
                    beating.cancel()
                }
            }
            group.addTask { [self] in
                try? await repositories.nodes.stayPresent(
                    id, as: "n\(number)", for: world.timeout, clock: StoreClock(clock)
                ) {
                    daemon.health.noteLapse(at: uptime)
                }
            }
            group.addTask { [self] in try? await follow(daemon) }
            group.addTask { [self] in try? await dispatch(daemon) }
            if world.isScripted {
                group.addTask { [self] in try? await reportFlapping(daemon) }
                group.addTask { [self] in
                    try? await Controllers(
                        repositories, node: id, isShared: true, timeout: world.timeout, now: repositories.now,
                        clock: StoreClock(clock), logger: ClusterSimulation.logger
                    ).run()
                }
            }
            await group.next()
            group.cancelAll()
        }
    }

    private func makeHeartbeat(_ connection: SimulatedConnection, _ repositories: Repositories) -> Heartbeat {
        var scheduling = Heartbeat.Scheduling()
        scheduling.executor = time
        scheduling.limit = { [time] in try await time.limit($0, $1) }
        return Heartbeat(
            id, fencing: repositories.fencing, timeout: .seconds(world.timeout),
            clock: NodeClock(
                now: repositories.now, uptime: clock.read, sleep: { [clock] in try await clock.sleep(for: $0) }),
            logger: ClusterSimulation.logger, scheduling: scheduling
        ) { [self] change in
            try connection.checkAlive()
            guard tellGuard(change) else { throw CoveyError(.unavailable, "the last epoch's VMs are being killed") }
        }
    }

    private func follow(_ daemon: Daemon) async throws {
        let changes = daemon.repositories.machines.watch(node: id).makeAsyncIterator()
        while true {
            do {
                switch try await changes.next() {
                case .listed(let listing):
                    daemon.bound = Set(listing.items.map(\.metadata.id))
                    daemon.changed = daemon.bound
                case .updated(let machine):
                    daemon.bound.insert(machine.metadata.id)
                    daemon.changed.insert(machine.metadata.id)
                case .removed(let id): daemon.bound.remove(id)
                case .setAside, nil: break
                }
            } catch is CoveyError { try await daemon.connection.pause(1000...1000) }
        }
    }

    private func dispatch(_ daemon: Daemon) async throws {
        for round in 0... {
            do {
                for run in round % 4 == 0 ? try await daemon.repositories.runs.list(id).items : []
                where run.state == .finished || run.incomingSlot != nil {
                    exclusively(run.machine, daemon) { [self] in try await remove(run, daemon) }
                }
            } catch is CoveyError {}
            for id in daemon.bound.filter({ daemon.changed.contains($0) || vmms[$0]?.isRunning != true }).sorted() {
                exclusively(id, daemon) { [self] in
                    daemon.changed.remove(id)
                    if (try? await work(id, daemon)) != true { daemon.changed.insert(id) }
                }
            }
            try await daemon.connection.pause(200...600)
        }
    }

    /// What `NodeHealthReporter` does, on a host with enough disk and memory.
    private func reportFlapping(_ daemon: Daemon) async throws {
        var (stored, hasEpoch): (String?, Bool) = (nil, false)
        while true {
            do {
                if !hasEpoch, let epoch = try await daemon.repositories.fencing.beat(id)?.epoch {
                    lastEpoch = daemon.health.noteEpoch(epoch, after: lastEpoch, sinceBoot: uptime, at: uptime)
                    hasEpoch = true
                }
                let reason = daemon.health.trouble(disk: .gibibytes(9), memory: nil, at: uptime)?.reason
                if reason != stored {
                    try await daemon.repositories.nodes.updateStatus(id) { [now = wallClock] status in
                        guard let reason else { return status.conditions.clear(.schedulable) }
                        status.conditions.set(
                            Condition(type: .schedulable, state: .no, reason: reason, message: "", since: now))
                    }
                    stored = reason
                }
            } catch is CoveyError {}
            try await daemon.connection.pause(2000...2000)
        }
    }

    private func exclusively(_ id: MachineID, _ daemon: Daemon, _ body: @escaping @Sendable () async throws -> Void) {
        guard !daemon.connection.isDead, daemon.busy.insert(id).inserted else { return }
        time.spawn {
            try? await body()
            daemon.busy.remove(id)
        }
    }

    // MARK: A worker

    private func remove(_ run: Run, _ daemon: Daemon) async throws {
        if run.incomingSlot != nil, try await !daemon.repositories.takeovers.abandon(run, on: id) { return }
        if vmms[run.machine]?.generation == run.generation { vmms[run.machine] = nil }
        try await daemon.repositories.runs.forget(id, run.machine, generation: run.generation)
    }

    private func launch(_ machine: VirtualMachine, generation: Int64) {
        _ = tellGuard(
            machine.spec.isHighlyAvailable ? .cover("\(machine.metadata.id)") : .release("\(machine.metadata.id)"))
        guard !fence.forbids("\(machine.metadata.id)", at: uptime) else { return }
        vmms[machine.metadata.id] = VMM(generation: generation)
    }

    private func resume(_ id: MachineID) {
        guard let vmm = vmms[id], !vmm.isRunning, !fence.forbids("\(id)", at: uptime) else { return }
        world.willRun(id, generation: vmm.generation, on: self)
        vmms[id]?.isRunning = true
    }

    private static func guarded(_ machine: VirtualMachine) -> @Sendable (inout MachineStatus) -> Void {
        { status in
            guard machine.spec.isHighlyAvailable else { return }
            status.conditions.set(
                Condition(
                    type: .fenced, state: .yes, reason: "", message: "", since: machine.metadata.createdAt))
        }
    }

    /// Returns whether the VM runs, and nothing is left to do.
    private func work(_ id: MachineID, _ daemon: Daemon) async throws -> Bool {
        let writer = daemon.repositories.machines.writer(for: id, on: self.id)
        let machine = try await writer.load()
        let (spec, status) = (machine.spec, machine.status)
        if let assignment = spec.task, status.phase == .running, vmms[id]?.isRunning == true, spec.wanted == .running,
            !spec.deleting
        {
            try await attempt(assignment, in: id, writer, daemon)
            return false
        }
        if status.phase == .running, vmms[id]?.isRunning == true, machine.pendingMigration == nil,
            status.unscheduled == nil,
            MachinePlanner().next(spec, status, presence: .alive(paused: false), now: wallClock) == .nothing
        {
            return true
        }
        try await step(machine, writer, daemon)
        return false
    }

    private func step(_ machine: VirtualMachine, _ writer: MachineWriter, _ daemon: Daemon) async throws {
        let id = machine.metadata.id
        // A worker may act on a record that is out of date: only its writes are compared.
        if world.isFaulty, time.chance(10) { try await daemon.connection.pause(0...2500) }
        let (spec, status) = (machine.spec, machine.status)
        if !status.phase.holdsNothing, vmms[id]?.generation != status.runGeneration {
            return try await stop(machine, because: .vmmDied, writer)
        }
        if let request = machine.pendingMigration, !spec.deleting {
            return try await migrate(machine, request, writer, daemon)
        }
        let presence: RunPresence = status.phase.holdsNothing ? .none : .alive(paused: vmms[id]?.isRunning != true)
        switch MachinePlanner().next(spec, status, presence: presence, now: wallClock) {
        case .start where !spec.isHighlyAvailable || daemon.heartbeat.isValid: try await start(machine, writer)
        case .resume: resume(id)
        case .stop(_, let end): try await stop(machine, because: end, writer)
        case .acknowledgeStart: try await writer.updateStatus { $0.observedStart = spec.startRequest }
        case .delete:
            try await stop(machine, because: .stopped, writer)
            try await writer.remove(result: results[id])
        case .markForDeletion: try await writer.updateSpec { $0.markDeleted(because: .requested) }
        case .nothing where status.unscheduled?.reason == Condition.preempted:
            world.count("preempted")
            try await writer.updateSpec { $0.restartRequest = spec.restartRequest + 1 }
        default: break
        }
    }

    private func start(_ machine: VirtualMachine, _ writer: MachineWriter) async throws {
        let id = machine.metadata.id
        // Recovery undoes an interrupted start whether or not another one is admitted.
        vmms[id] = nil
        try await writer.removeRun(machine.status.runGeneration)
        guard try await writer.reserve() else { return }
        let generation = try await writer.beginRun(slots: 0, keeping: nil).run.generation
        launch(machine, generation: generation)
        try await writer.markRunning(generation) { status in
            (status.phase, status.lastEnd) = (.running, nil)
            (status.observedStart, status.observedRestart) = (machine.spec.startRequest, machine.spec.restartRequest)
            Self.guarded(machine)(&status)
        }
        resume(id)
    }

    private func stop(_ machine: VirtualMachine, because end: RunEnd, _ writer: MachineWriter) async throws {
        vmms[machine.metadata.id] = nil
        try await writer.removeRun(machine.status.runGeneration)
        try await writer.updateStatus { [now = wallClock] in
            ($0.phase, $0.lastEnd, $0.endedAt) = (.stopped, end, now)
        }
    }

    private func attempt(_ assignment: TaskAssignment, in id: MachineID, _ writer: MachineWriter, _ daemon: Daemon)
        async throws
    {
        if results[id] == nil {
            _ = try await writer.start(assignment)
            guard vmms[id]?.isRunning == true else { return }
            world.executions[id] = assignment
            world.checkOnlyAttempt(id, on: self)
            try await daemon.connection.pause(500...5000)
            guard vmms[id]?.isRunning == true else { return }
            results[id] = time.chance(80) ? AttemptResult(.succeeded, exitCode: 0) : AttemptResult(.failed, exitCode: 1)
        }
        try await writer.updateSpec {
            $0.wanted = .stopped; $0.markDeleted(because: .requested)
        }
    }

    // MARK: Migration

    private func migrate(
        _ machine: VirtualMachine, _ request: MigrationRequest, _ writer: MachineWriter, _ daemon: Daemon
    ) async throws {
        let id = machine.metadata.id
        if request.isLive, vmms[id]?.isRunning == true,
            let target = world.nodes.first(where: { $0.id == request.target })
        {
            vmms[id]?.isRunning = false
            target.takeOver(machine, request, from: self.id)
            // The connection may break at any moment.
            try await daemon.connection.pause(0...400)
            if world.bug == .resumeWithoutArbitration { resume(id) }
        } else if !request.isLive, !machine.status.phase.holdsNothing {
            try await writer.updateSpec { $0.restartRequest = machine.status.observedRestart + 1 }
            return try await stop(machine, because: .stopped, writer)
        } else if !request.isLive {
            vmms[id] = nil
            try await writer.removeRun(machine.status.runGeneration)
            do { return try await writer.moves.migrate(machine, volumes: [], for: request) } catch is CoveyError {}
        }
        let failure = MigrationOutcome(request, error: CoveyError(.failure, "interrupted"))
        try await writer.updateStatus { if $0.migrated?.id != request.id { $0.migrated = failure } }
    }

    private func takeOver(_ machine: VirtualMachine, _ request: MigrationRequest, from source: NodeID) {
        guard let daemon else { return }
        let (takeovers, id) = (daemon.repositories.takeovers, machine.metadata.id)
        exclusively(id, daemon) { [self] in
            let takeover = try await takeovers.begin(id, request: request.id, from: source, on: self.id)
            launch(machine, generation: takeover.run.generation)
            let prepared = try await takeovers.prepare(takeover, change: Self.guarded(machine))
            try await daemon.connection.pause(0...100)
            try await takeovers.complete(takeover, prepared: prepared, change: Self.guarded(machine))
            world.count("taken over")
            resume(id)
        }
    }
}
