import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveyScheduler
import CoveyTesting
import Logging

/// A cluster on ``VirtualTime``, which a ``ClusterScript`` or a random mix of requests and faults drives.
///
/// The repositories, the scheduler, the controllers and the planner are the product's, and interleave at every store
/// call. The store is a ``MemoryStore``, so etcd's own faults appear only as what its clients see of them.
final class ClusterSimulation: @unchecked Sendable {
    enum Bug: CaseIterable { case takeoverWithoutCompares, resumeWithoutArbitration, unguardedTask }

    /// A time in which a VM's vCPUs ran on a node.
    struct Interval {
        let node: Int
        let start: Duration
        var end: Duration?
    }

    struct Commit {
        let at: Duration
        let node: Int?
        let transaction: Transaction
        let succeeded: Bool
    }

    static let cpus = 3
    static let logger = Logger(label: "") { _ in SwiftLogNoOpLogHandler() }

    let time: VirtualTime
    let store: MemoryStore
    let outages = StoreOutages()
    let bug: Bug?
    /// Whether each daemon stands for election. In the random mix two controllers act at once instead.
    let isScripted: Bool
    /// `cluster.timeout`, in seconds.
    var timeout: Int { isScripted ? 11 : 3 }
    /// Is asked before each write, and may delay it.
    var chooseFault: (@Sendable (SimulatedConnection, Transaction) async -> WriteFault?)?
    var hasTasks = false
    private(set) var nodes: [SimulatedNode] = []
    private(set) var isFaulty = false
    private(set) var isOver = false
    private(set) var violations: [String] = []
    /// How often each kind of thing has happened.
    private(set) var counts: [String: Int] = [:]
    /// A digest of every commit and start.
    private(set) var trace = 0
    private(set) var ledger: [MachineID: [Interval]] = [:]
    private(set) var commits: [Commit] = []
    /// Each VM once for each time that it was preempted.
    private(set) var victims: [MachineID] = []
    /// The attempts whose commands have been started, by VM.
    var executions: [MachineID: TaskAssignment] = [:]
    private var evicted: Set<MachineID> = []
    private var acknowledged: [String: MachineID] = [:]
    private var deleted: Set<MachineID> = []
    private var generations: [MachineID: Int64] = [:]
    private var processes: [SimulatedConnection] = []
    private var observer: Repositories?

    init(seed: UInt64, bug: Bug? = nil, isScripted: Bool = false) {
        let time = VirtualTime(seed: seed)
        (self.time, self.bug, self.isScripted) = (time, bug, isScripted)
        store = MemoryStore(clock: StoreClock(outages.leaseClock(on: time)), historyLimit: 200)
    }

    /// Forms a cluster, lets `drive` act on it, and then waits until everything is as it must be.
    func run(nodes count: Int, _ drive: @escaping @Sendable (_ observer: Repositories) async throws -> Void) {
        let leases = time.spawn { [store] in try? await store.run() }
        time.spawn { [self] in
            do {
                let observer = try await open(store)
                self.observer = observer
                try await observer.nodes.formCluster(id: "simulated")
                nodes = (1...count).map { SimulatedNode($0, in: self) }
                try await drive(observer)
                try await settle(observer)
            } catch { report("\(error)") }
            isOver = true
            for process in processes { process.kill() }
            leases.cancel()
        }
        time.run()
        (nodes, processes, chooseFault) = ([], [], nil)
    }

    func open(_ store: any Store, now: (@Sendable () -> Timestamp)? = nil) async throws -> Repositories {
        let exact: @Sendable () -> Timestamp = { [time] in time.wallClock }
        return try await Repositories.open(
            store, ids: IdentifierSource(time: now ?? exact) { [time] in (time.bits(), time.bits()) }, now: now ?? exact
        ) { [time] in await time.sleep(milliseconds: time.pick(0...$0 * 4)) }
    }

    func count(_ what: String) { counts[what, default: 0] += 1 }

    func report(_ violation: String) {
        violations.append("at \(time.now.wholeMilliseconds) ms: \(violation)")
        isOver = true
    }

    private func settle(_ observer: Repositories) async throws {
        var problem: String?
        for _ in 0..<60 where !isOver {
            await time.sleep(milliseconds: 1500)
            problem = try await unfinished(observer)
            if problem == nil { return }
        }
        if let problem, !isOver { report(problem) }
    }

    /// Runs a process, and starts it again whenever it has died.
    func restarting(
        on node: SimulatedNode? = nil, _ body: @escaping @Sendable (SimulatedConnection) async throws -> Void
    ) {
        time.spawn { [self] in
            while !isOver {
                let connection = SimulatedConnection(self, of: node)
                let process = time.spawn { try? await body(connection) }
                connection.process = process
                processes.append(connection)
                await process.value
                connection.kill()
                await time.sleep(milliseconds: time.pick(50...1500))
                while !isOver, time.now < node?.faults.downUntil ?? .zero { await time.sleep(milliseconds: 250) }
            }
        }
    }

    func stopStore(for duration: Duration) { outages.add(from: time.now, until: time.now + duration) }

    func compact() async throws { try await store.compact(try await store.currentRevision()) }

    func writeFault(_ connection: SimulatedConnection, _ transaction: Transaction) async -> WriteFault? {
        guard isFaulty else { return await chooseFault?(connection, transaction) }
        if time.chance(1) { return .crash }
        return time.chance(6) ? time.pick(from: WriteFault.allCases.filter { $0 != .crash }) : nil
    }

    // MARK: The random mix

    /// Placement, preemption, migration, deletion and failover at once.
    func run() { runMix(then: { _ in }) { [self] in await act($0) } }

    /// Injects faults while `act` makes requests.
    func runMix(
        then finish: @escaping @Sendable (Repositories) async throws -> Void,
        _ act: @escaping @Sendable (Int) async -> Void
    ) {
        run(nodes: time.pick(3...4)) { [self] observer in
            for node in nodes {
                node.faults.clockRate = time.pick(95...105)
                node.start()
            }
            for _ in 0..<2 { restarting(control) }
            await time.sleep(milliseconds: 500)
            isFaulty = true
            for step in 0..<40 where !isOver {
                time.spawn { await act(step) }
                if time.chance(20), let node = time.pick(from: nodes) { injectFault(on: node) }
                if time.chance(15) { try await compact() }
                await time.sleep(milliseconds: 400)
            }
            isFaulty = false
            for node in nodes { _ = try? await observer.nodes.update(node.id) { $0.spec.cordoned = false } }
            try await finish(observer)
        }
    }

    private func injectFault(on node: SimulatedNode) {
        let duration = Duration.milliseconds(time.pick(500...14000))
        switch time.pick(0...11) {
        case 0, 1: node.cut(for: duration)
        case 2, 3: node.powerOff(for: duration)
        case 4: node.faults.writesLostUntil = time.now + duration
        case 5: node.faults.repliesLostUntil = time.now + duration
        case 6: node.freezeDaemon(for: duration)
        case 7: node.freezeDaemonAndGuard(for: duration)
        case 8: node.stopDaemon(for: duration)
        case 9: stopStore(for: duration / 3)
        default: node.faults.wallClockOffset = .seconds(time.pick(-3600...3600))
        }
    }

    /// Two of these run without an election, as a deposed leader and its successor may.
    @Sendable private func control(_ connection: SimulatedConnection) async throws {
        let (repositories, logger) = (try await open(connection), Self.logger)
        let clock = StoreClock(SimulatedClock(time: time, read: { [time] in time.now }, stalledUntil: { .zero }))
        let now = repositories.now
        let placement = PlacementController(repositories, node: nodeID(0), now: now, clock: clock, logger: logger)
        var failover = FailoverController(repositories, node: nodeID(0), now: now, clock: clock, logger: logger)
        let tasks = TaskController(repositories, node: nodeID(0), now: now, clock: clock, logger: logger)
        while true {
            do {
                try await placement.pass()
                try await failover.pass()
                for _ in 0..<(hasTasks ? 2 : 0) { try await tasks.pass() }
            } catch is CoveyError {}
            try await connection.pause(300...1200)
        }
    }

    private func act(_ step: Int) async {
        guard let repositories = try? await open(SimulatedConnection(self)) else { return }
        let known = time.pick(from: acknowledged.values.sorted())
        switch (step < 6 ? 0 : time.pick(0...9), known) {
        case (2, let id?): await delete(id)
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
        await create(name, spec, on: nil)
    }

    // MARK: Users

    /// Returns nil if the simulation ends first.
    @discardableResult
    func create(_ name: String, _ spec: MachineSpec, on node: NodeID?) async -> MachineID? {
        await retrying {
            acknowledged[name] = try await $0.machines.create(
                .standard, name: name, spec: spec, node: node, requestID: name
            ).machine.metadata.id
        }
        return acknowledged[name]
    }

    func delete(_ id: MachineID) async {
        deleted.insert(id)
        await update(id) { $0.markDeleted(because: .requested) }
    }

    func update(_ id: MachineID, _ change: @Sendable (inout MachineSpec) -> Void) async {
        await retrying { _ = try await $0.machines.updateSpec(id, change: change) }
    }

    func retrying(_ call: (Repositories) async throws -> Void) async {
        while !isOver {
            do { return try await call(try await open(SimulatedConnection(self))) } catch let error as CoveyError
                where error.code == .notFound
            { return } catch {}
        }
    }

    /// Requests a move to the node that the scheduler chooses, if there is one.
    func migrate(_ id: MachineID, _ repositories: Repositories, mode: MigrationMode? = nil) async throws {
        let machine = try await repositories.machines.get(id)
        guard machine.status.phase == .running, machine.pendingMigration == nil else { return }
        let (demand, view) = try await repositories.moves.demand(
            of: machine, in: try await repositories.placements.view(from: nodeID(0)))
        var scheduler = Scheduler(view)
        guard case .place(let target) = scheduler.schedule(demand) else { return }
        let request = MigrationRequest(id, to: target, mode: mode ?? (time.chance(65) ? .live : .cold), id: time.bits())
        _ = try await repositories.machines.updateSpec(id) { spec in
            if spec.migration == machine.spec.migration { spec.migration = request }
        }
    }

    // MARK: Invariants

    func commit(_ transaction: Transaction, from node: Int?) async throws -> TransactionResult {
        var transaction = transaction
        if bug == .takeoverWithoutCompares, transaction.writes(below: "endpoint/") { transaction.compares = [] }
        let result = try await store.transact(transaction)
        trace = trace &* 31 &+ Int(result.revision.number) &+ Int(time.now.wholeMilliseconds)
        commits.append(Commit(at: time.now, node: node, transaction: transaction, succeeded: result.succeeded))
        guard result.succeeded, transaction.writes(below: "reservation/"), let observer else { return result }
        let members = try await observer.placements.view(from: nodeID(0)).members
        let all = members.flatMap(\.reservations).map(\.machine)
        if Set(all).count < all.count { report("a VM is on two nodes") }
        let evicting = Set(members.flatMap(\.reservations).filter(\.isEvicted).map(\.machine))
        victims += evicting.subtracting(evicted).sorted()
        evicted = evicting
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
        checkRunsOnly(id, on: node)
        ledger[id, default: []].append(Interval(node: node.number, start: time.now))
        if generation < generations[id] ?? 0 { report("vm \(id) runs on in the old run \(generation)") }
        generations[id] = generation
    }

    func didStop(_ id: MachineID, on node: SimulatedNode) {
        if let index = ledger[id]?.lastIndex(where: { $0.node == node.number }) { ledger[id]?[index].end = time.now }
    }

    /// A frozen guard cannot kill. Its node is checked when it has run again.
    func checkRunsOnly(_ id: MachineID, on node: SimulatedNode) {
        checkOnlyAttempt(id, on: node)
        guard let other = nodes.first(where: { $0 !== node && !$0.isGuardBehind && $0.vmms[id]?.isRunning == true })
        else { return }
        report("vm \(id) runs on nodes \(other.number) and \(node.number)")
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
    func writes(below prefix: String) -> Bool {
        success.contains { if case .put(let key, _, _) = $0 { key.text.hasPrefix(prefix) } else { false } }
    }
}
