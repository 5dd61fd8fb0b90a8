import CoveyControl
import CoveyModel
import CoveyScheduler
import CoveyStore
import CoveyTesting
import Logging

/// Placement, preemption, migration, deletion and failover at once, on ``VirtualTime``.
///
/// The repositories, the scheduler, both controllers and the planner are the product's, and interleave at every store
/// call. Hosts and the steps of their workers are models: ``SimulatedNode``.
final class ClusterSimulation: @unchecked Sendable {
    enum Bug: CaseIterable { case takeoverWithoutCompares, resumeWithoutArbitration }

    static let cpus = 3

    let time: VirtualTime
    let store = MemoryStore(historyLimit: 200)
    let bug: Bug?
    private(set) var nodes: [SimulatedNode] = []
    private(set) var isFaulty = false
    private(set) var isOver = false
    private(set) var violations: [String] = []
    /// How often each kind of thing has happened.
    private(set) var counts: [String: Int] = [:]
    /// A digest of every commit and start.
    private(set) var trace = 0
    private var acknowledged: [String: MachineID] = [:]
    private var deleted: Set<MachineID> = []
    private var generations: [MachineID: Int64] = [:]
    private var observer: Repositories?

    init(seed: UInt64, bug: Bug? = nil) { (time, self.bug) = (VirtualTime(seed: seed), bug) }

    func run() {
        time.spawn { [self] in
            do { try await direct() } catch { report("\(error)") }
            isOver = true
        }
        time.run()
        nodes = []
    }

    func open(_ store: any Store) async throws -> Repositories {
        let now: @Sendable () -> Timestamp = { [time] in time.wallClock }
        return try await Repositories.open(
            store, ids: IdentifierSource(time: now) { [time] in (time.bits(), time.bits()) }, now: now
        ) { [time] in await time.sleep(milliseconds: time.pick(0...$0 * 4)) }
    }

    func count(_ what: String) { counts[what, default: 0] += 1 }

    private func report(_ violation: String) {
        violations.append("at \(time.now.wholeMilliseconds) ms: \(violation)")
        isOver = true
    }

    private func direct() async throws {
        let observer = try await open(store)
        self.observer = observer
        try await observer.nodes.formCluster(id: "simulated")
        nodes = (1...time.pick(3...4)).map { SimulatedNode($0, in: self) }
        for node in nodes { node.start() }
        for _ in 0..<2 { restarting(control) }
        await time.sleep(milliseconds: 500)
        isFaulty = true
        for step in 0..<40 where !isOver {
            time.spawn { [self] in await act(step) }
            if time.chance(12) { time.pick(from: nodes)?.fail() }
            await time.sleep(milliseconds: 400)
        }
        isFaulty = false
        for node in nodes { try await observer.nodes.update(node.id) { $0.spec.cordoned = false } }
        var problem: String?
        for _ in 0..<40 where !isOver {
            await time.sleep(milliseconds: 1500)
            problem = try await unfinished(observer)
            if problem == nil { return }
        }
        if let problem, !isOver { report(problem) }
    }

    /// Runs a process, and starts it again whenever it has died.
    func restarting(
        isCut: @escaping @Sendable () -> Bool = { false },
        _ body: @escaping @Sendable (SimulatedConnection) async throws -> Void
    ) {
        time.spawn { [self] in
            while !isOver {
                let connection = SimulatedConnection(self, isCut: isCut)
                try? await body(connection)
                connection.isDead = true
                await time.sleep(milliseconds: time.pick(50...1500))
            }
        }
    }

    /// Two of these run without an election, as a deposed leader and its successor may.
    @Sendable private func control(_ connection: SimulatedConnection) async throws {
        let (repositories, logger) = (try await open(connection), Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
        let (now, clock) = ({ @Sendable [time] in time.wallClock }, StoreClock(DriftingClock(time: time, rate: 1)))
        let placement = PlacementController(repositories, node: nodeID(0), now: now, clock: clock, logger: logger)
        var failover = FailoverController(repositories, node: nodeID(0), now: now, clock: clock, logger: logger)
        while true {
            do {
                try await placement.pass()
                try await failover.pass()
            } catch is CoveyError {}
            try await connection.pause(300...1200)
        }
    }

    // MARK: Users

    private func act(_ step: Int) async {
        guard let repositories = try? await open(SimulatedConnection(self)) else { return }
        let known = time.pick(from: acknowledged.values.sorted())
        switch (step < 6 ? 0 : time.pick(0...9), known) {
        case (2, let id?):
            deleted.insert(id)
            await retrying { _ = try await $0.machines.updateSpec(id) { $0.deleting = true } }
        case (3...7, let id?): try? await migrate(id, repositories)
        case (8, _):
            guard let node = time.pick(from: nodes)?.id else { return }
            _ = try? await repositories.nodes.update(node) { $0.spec.cordoned = true }
            for machine in (try? await repositories.machines.list(node: node).items) ?? [] {
                try? await migrate(machine.metadata.id, repositories)
            }
            _ = try? await observer?.nodes.update(node) { $0.spec.cordoned = false }
        case (9, _): break
        default: await create("vm\(step)")
        }
    }

    private func create(_ name: String) async {
        var (spec, placement) = (MachineSpec(image: "busybox"), Placement())
        if time.chance(60) { placement.onPartition = .stop }
        if time.chance(35) { placement.spread = [GroupRule("web", required: true)] }
        (placement.priority, placement.preemptible) = (time.pick(0...2), time.chance(60))
        (spec.placement, spec.cpus, spec.restart) = (placement, time.pick(1...2), .always)
        await retrying { [spec] in
            acknowledged[name] = try await $0.machines.create(
                .standard, name: name, spec: spec, node: nil, requestID: name
            ).machine.metadata.id
        }
    }

    private func retrying(_ call: (Repositories) async throws -> Void) async {
        while !isOver {
            do { return try await call(try await open(SimulatedConnection(self))) } catch let error as CoveyError
                where error.code == .notFound
            { return } catch {}
        }
    }

    private func migrate(_ id: MachineID, _ repositories: Repositories) async throws {
        let machine = try await repositories.machines.get(id)
        guard machine.status.phase == .running, machine.pendingMigration == nil else { return }
        let (demand, view) = try await repositories.moves.demand(
            of: machine, in: try await repositories.placements.view(from: nodeID(0)))
        var scheduler = Scheduler(view)
        guard case .place(let target) = scheduler.schedule(demand) else { return }
        let request = MigrationRequest(id, to: target, mode: time.chance(65) ? .live : .cold, id: time.bits())
        _ = try await repositories.machines.updateSpec(id) { spec in
            if spec.migration == machine.spec.migration { spec.migration = request }
        }
    }

    // MARK: Invariants

    func commit(_ transaction: Transaction) async throws -> TransactionResult {
        var transaction = transaction
        if bug == .takeoverWithoutCompares, transaction.writes(below: "endpoint/") { transaction.compares = [] }
        let result = try await store.transact(transaction)
        trace = trace &* 31 &+ Int(result.revision.number) &+ Int(time.now.wholeMilliseconds)
        guard result.succeeded, transaction.writes(below: "reservation/"), let observer else { return result }
        let members = try await observer.placements.view(from: nodeID(0)).members
        let all = members.flatMap(\.reservations).map(\.machine)
        if Set(all).count < all.count { report("a VM is on two nodes") }
        for member in members {
            if member.reserved.cpus > Self.cpus { report("\(member.node.metadata.name) is overcommitted") }
            if member.reservations.count(where: { $0.placement?.spread.isEmpty == false }) > 1 {
                report("\(member.node.metadata.name) has two VMs of a group")
            }
        }
        return result
    }

    /// Is called before a VMM's vCPUs run.
    func willRun(_ id: MachineID, generation: Int64, on node: SimulatedNode) {
        trace = trace &* 31 &+ Int(generation)
        if let other = nodes.first(where: { $0 !== node && $0.vmms[id]?.isRunning == true }) {
            report("vm \(id) runs on nodes \(other.number) and \(node.number)")
        }
        if generation < generations[id] ?? 0 { report("vm \(id) runs on in the old run \(generation)") }
        generations[id] = generation
    }

    /// What is not as it must be once the faults have ended.
    private func unfinished(_ observer: Repositories) async throws -> String? {
        let machines = try await observer.machines.list().items
        guard Set(machines.map(\.metadata.id)) == Set(acknowledged.values).subtracting(deleted) else {
            return "the VMs are not those that were created and not deleted"
        }
        let view = try await observer.placements.view(from: nodeID(0))
        var expected: [String] = []
        for machine in machines {
            let (id, status) = (machine.metadata.id, machine.status)
            if machine.pendingMigration != nil { return "the migration of \(machine.metadata.name) never ends" }
            if status.phase == .running, let node = status.node {
                expected.append("\(node) \(id) true")
                continue
            }
            var scheduler = Scheduler(view)
            guard status.unscheduled != nil,
                scheduler.schedule(try await observer.placements.demand(of: machine, in: view)) == .wait
            else { return "\(machine.metadata.name) neither runs nor lacks room: \(status)" }
        }
        let vmms = nodes.flatMap { node in node.vmms.map { "\(node.id) \($0) \($1.isRunning)" } }
        guard vmms.sorted() == expected.sorted() else { return "the VMMs are \(vmms), not \(expected)" }
        // The model finishes no operations.
        let keys = try await store.list("").entries.map(\.key.text).filter { !$0.contains("/op/") }
        if let left = keys.first(where: { key in deleted.contains { key.contains("\($0)") } }) {
            return "\(left) is left"
        }
        let (slots, runs) = (keys.count { $0.contains("/uid/") }, keys.count { $0.contains("/run/") })
        guard slots == machines.count(where: { $0.status.node != nil }), runs == vmms.count else {
            return "\(slots) uid slots and \(runs) runs are stored for \(vmms.count) VMMs"
        }
        for event in try await observer.events.list(.standard).items { count(event.reason.rawValue) }
        return nil
    }
}

extension Transaction {
    fileprivate func writes(below prefix: String) -> Bool {
        success.contains { if case .put(let key, _, _) = $0 { key.text.hasPrefix(prefix) } else { false } }
    }
}
