import CoveyGuardProtocol
import CoveyModel
import CoveyNode
import CoveyStore
import CoveyTesting

/// A host of the ``ClusterSimulation`` with its guard and its daemon, whose writes are those of a real worker.
final class SimulatedNode: @unchecked Sendable {
    struct VMM {
        let generation: Int64
        var isRunning = false
    }

    private struct Daemon: Sendable {
        let connection: SimulatedConnection
        let repositories: Repositories
    }

    private static let timeout = Duration.seconds(3)

    let number: Int
    private(set) var vmms: [MachineID: VMM] = [:]
    private unowned let world: ClusterSimulation
    private let clock: DriftingClock
    private var fence = FenceDeadline()
    private var daemon: Daemon?
    private var busy: Set<MachineID> = []
    private var (cutUntil, presentUntil) = (Duration.zero, Duration.zero)
    private var time: VirtualTime { world.time }
    var id: NodeID { nodeID(number) }

    init(_ number: Int, in world: ClusterSimulation) {
        (self.number, self.world) = (number, world)
        clock = DriftingClock(time: world.time, rate: Double(world.time.pick(95...105)) / 100)
    }

    func start() {
        world.restarting(isCut: { [self] in time.now < cutUntil }) { [self] in try await runDaemon($0) }
        time.spawn { [self] in
            while !world.isOver {
                for id in vmms.keys where fence.forbids("\(id)", at: clock.now.offset) { vmms[id] = nil }
                if time.now > presentUntil {
                    _ = try? await world.store.transact(Transaction(success: [.delete("presence/\(id)")]))
                }
                await time.sleep(milliseconds: 250)
            }
        }
    }

    /// Cuts the host off, or its power.
    func fail() {
        cutUntil = time.now + .milliseconds(time.pick(500...14000))
        guard time.chance(50) else { return }
        daemon?.connection.isDead = true
        (vmms, fence) = ([:], FenceDeadline())
    }

    // MARK: The daemon

    private func runDaemon(_ connection: SimulatedConnection) async throws {
        let daemon = Daemon(connection: connection, repositories: try await world.open(connection))
        var record = Node.simulated("n\(number)", id: id, cpus: ClusterSimulation.cpus, memory: .gibibytes(64))
        record.status.address = NodeAddress(ip: .v4(IPv4Address(bits: UInt32(number))))
        try await daemon.repositories.nodes.register(record)
        (self.daemon, busy) = (daemon, [])
        time.spawn { [self] in
            try? await sendHeartbeats(daemon)
            connection.isDead = true
        }
        while true {
            do {
                for run in try await daemon.repositories.runs.list(id).items
                where run.state == .finished || run.incomingSlot != nil {
                    exclusively(run.machine, daemon) { [self] in try await remove(run, daemon) }
                }
                for machine in try await daemon.repositories.machines.list(node: id).items {
                    exclusively(machine.metadata.id, daemon) { [self] in try await work(machine, daemon) }
                }
            } catch is CoveyError {}
            try await connection.pause(200...600)
        }
    }

    private func exclusively(_ id: MachineID, _ daemon: Daemon, _ body: @escaping @Sendable () async throws -> Void) {
        guard busy.insert(id).inserted else { return }
        time.spawn { [self] in
            try? await body()
            if !daemon.connection.isDead { busy.remove(id) }
        }
    }

    private func tellGuard(_ change: FenceChange) -> Bool {
        fence.apply(change) { name in vmms.keys.contains { "\($0)" == name } }
    }

    private func sendHeartbeats(_ daemon: Daemon) async throws {
        var lease = FenceLease(timeout: Self.timeout)
        while true {
            let attempt = lease.begin(during: nil, at: clock.now.offset)
            do {
                guard let beat = try await daemon.repositories.fencing.beat(id, declaring: attempt.terms) else {
                    _ = tellGuard(.shorten(until: .zero))
                    return
                }
                if tellGuard(.extend(epoch: beat.epoch, until: attempt.deadline)) { lease.committed(attempt) }
                _ = try await world.store.transact(Transaction(success: [.put("presence/\(id)", [])]))
                presentUntil = time.now + Self.timeout
            } catch is CoveyError {}
            try await daemon.connection.pause(700...750)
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
        guard !fence.forbids("\(machine.metadata.id)", at: clock.now.offset) else { return }
        vmms[machine.metadata.id] = VMM(generation: generation)
    }

    private func resume(_ id: MachineID) {
        guard let vmm = vmms[id], !vmm.isRunning, !fence.forbids("\(id)", at: clock.now.offset) else { return }
        world.willRun(id, generation: vmm.generation, on: self)
        vmms[id]?.isRunning = true
    }

    private static func guarded(_ machine: VirtualMachine) -> @Sendable (inout MachineStatus) -> Void {
        { status in
            guard machine.spec.isHighlyAvailable else { return }
            status.conditions.set(
                Condition(
                    type: Condition.fenced, state: .yes, reason: "", message: "", since: machine.metadata.createdAt))
        }
    }

    private func work(_ listed: VirtualMachine, _ daemon: Daemon) async throws {
        let id = listed.metadata.id
        let writer = daemon.repositories.machines.writer(for: id, on: self.id)
        let isSteady = listed.status.phase == .running && vmms[id]?.isRunning == true && listed.pendingMigration == nil
        if isSteady, !listed.spec.deleting, listed.status.unscheduled == nil { return }
        let machine = try await writer.load()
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
        switch MachinePlanner().next(spec, status, presence: presence, now: time.wallClock) {
        case .start: try await start(machine, writer)
        case .resume: resume(id)
        case .stop(_, let end): try await stop(machine, because: end, writer)
        case .acknowledgeStart: try await writer.updateStatus { $0.observedStart = spec.startRequest }
        case .delete:
            try await stop(machine, because: .stopped, writer)
            try await writer.remove()
        case .nothing where status.unscheduled?.reason == Condition.preempted:
            world.count("preempted")
            try await writer.updateSpec { $0.restartRequest = spec.restartRequest + 1 }
        default: break
        }
    }

    private func start(_ machine: VirtualMachine, _ writer: MachineWriter) async throws {
        let id = machine.metadata.id
        guard try await writer.reserve() else { return }
        vmms[id] = nil
        try await writer.removeRun(machine.status.runGeneration)
        let generation = try await writer.runs.begin(id).run.generation
        launch(machine, generation: generation)
        _ = try await writer.runs.markRunning(id, generation: generation) { status in
            (status.phase, status.lastEnd) = (.running, nil)
            (status.observedStart, status.observedRestart) = (machine.spec.startRequest, machine.spec.restartRequest)
            Self.guarded(machine)(&status)
        }
        resume(id)
    }

    private func stop(_ machine: VirtualMachine, because end: RunEnd, _ writer: MachineWriter) async throws {
        vmms[machine.metadata.id] = nil
        try await writer.removeRun(machine.status.runGeneration)
        try await writer.updateStatus { [now = time.wallClock] in
            ($0.phase, $0.lastEnd, $0.endedAt) = (.stopped, end, now)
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
