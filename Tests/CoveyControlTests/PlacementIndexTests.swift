import CoveyModel
import CoveyRepositories
import CoveyScheduler
import CoveyTesting
import Logging
import Testing

@testable import CoveyControl

@Suite(.timeLimit(.minutes(10))) struct PlacementIndexTests {
    /// Its watches never answer, so only this process's knowledge is current.
    private struct DeafStore: StoreWrapper {
        let base: any Store

        func transact(_ transaction: Transaction) async throws -> TransactionResult {
            try await base.transact(transaction)
        }

        func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
            try await base.watch("silent/", from: revision)
        }
    }

    private func withController(
        on store: any Store, _ body: (PlacementController, TaskController) async throws -> Void
    ) async throws {
        let now = PlacementFixture.now
        let repositories = try await Repositories.open(store, ids: IdentifierSource(time: now), now: now)
        let index = PlacementIndex(repositories, node: nodeID(1), clock: StoreClock(ManualClock()))
        let indexing = Task { try await index.run() }
        defer { indexing.cancel() }
        while try await index.snapshot() == nil { await Task.yield() }
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        try await body(
            PlacementController(repositories, node: nodeID(1), index: index, now: now, logger: logger),
            TaskController(repositories, node: nodeID(1), index: index, now: now, logger: logger))
    }

    @Test("placements read no reservations and no list of nodes, and a burst shares its transactions")
    func reads() async throws {
        let fixture = try await PlacementFixture(nodes: 2, cpus: 64)
        let store = CountingStore(fixture.store)
        try await withController(on: store) { controller, _ in
            // A node's first binding sums its reservations.
            for name in ["a", "b"] { try await fixture.create(name) }
            try await controller.pass()
            _ = store.take()
            for round in 0..<4 {
                for number in 0..<24 { try await fixture.create("vm-\(round)-\(number)") }
                try await controller.pass()
            }
            let calls = store.take().calls
            // The watch may report the tenant's creation only now.
            #expect(calls["range reservation"] == nil && calls["range nodes", default: 0] <= 1, "\(calls)")
            #expect(calls.filter { $0.key.hasPrefix("write") }.values.reduce(0, +) == 8, "\(calls)")
        }
        #expect(try await fixture.reservedCPUs() == [49, 49])
        let operations = try await fixture.repositories.operations.list(.standard).items
        for machine in try await fixture.repositories.machines.list().items {
            let operation = operations.first { $0.spec.targetID == "\(machine.metadata.id)" }
            #expect(machine.status.node != nil && operation?.spec.node == machine.status.node)
        }
    }

    private func submit(_ name: String, to fixture: PlacementFixture) async throws {
        let spec = TaskSpec(program: Program(arguments: ["true"]), machine: MachineSpec(image: "busybox"))
        _ = try await fixture.repositories.tasks.create(.standard, name: name, spec: spec, requestID: name)
    }

    @Test("tasks start and wait without a read of the reservations")
    func tasks() async throws {
        let fixture = try await PlacementFixture(nodes: 1)
        let room = try await fixture.repositories.nodes.get(nodeID(1)).capacity.cpus
        try await fixture.create("held", on: nodeID(1)) { $0.cpus = room - 3 }
        try await fixture.repositories.nodes.updateStatus(nodeID(1)) { $0.features = ["tenant-cas"] }
        for number in 0..<4 { try await submit("t\(number)", to: fixture) }
        let store = CountingStore(fixture.store)
        try await withController(on: store) { _, tasks in
            _ = store.take()
            for _ in 0..<2 { try await tasks.pass() }
            let calls = store.take().calls
            // The first create asks which features the nodes have.
            #expect(calls["range reservation"] == nil && calls["range nodes"] == 1, "\(calls)")
        }
        #expect(try await fixture.reservedCPUs() == [room])
    }

    @Test("a VM has no tenant CA once this process has seen a node without that feature join")
    func features() async throws {
        let fixture = try await PlacementFixture(nodes: 1)
        try await fixture.repositories.nodes.updateStatus(nodeID(1)) { $0.features = ["tenant-cas"] }
        #expect(try await fixture.create("first").machine.spec.hasTenantCA)
        var old = Node.simulated("old", id: nodeID(2), cpus: 1, memory: .gibibytes(1))
        old.status.features = []
        try await fixture.repositories.nodes.register(old)
        #expect(try await !fixture.create("second").machine.spec.hasTenantCA)
    }

    @Test("a copy that has missed a change misplaces no task", arguments: [Change.silent, .cordoned, .filled])
    func staleTask(change: Change) async throws {
        let fixture = try await PlacementFixture(nodes: 2)
        let held = try await fixture.create("held", on: nodeID(1)).machine
        try await withController(on: DeafStore(base: fixture.store)) { _, tasks in
            try await apply(change, to: fixture, held: held)
            try await submit("job", to: fixture)
            try await tasks.pass()
        }
        let machine = try await fixture.repositories.machines.list().items.first { $0.spec.task != nil }
        #expect(machine?.status.node == nodeID(1))
    }

    private func apply(_ change: Change, to fixture: PlacementFixture, held: VirtualMachine) async throws {
        let room = try await fixture.repositories.nodes.get(nodeID(2)).capacity.cpus
        switch change {
        case .silent: _ = try await fixture.store.transact(Transaction(success: [.delete("presence/\(nodeID(2))")]))
        case .cordoned: try await fixture.repositories.nodes.update(nodeID(2)) { $0.spec.cordoned = true }
        case .filled: try await fixture.create("full", on: nodeID(2)) { $0.cpus = room }
        case .freed: try await fixture.repositories.machines.remove(held.metadata.id)
        }
    }

    enum Change: CaseIterable { case silent, cordoned, filled, freed }

    @Test("a copy that has missed a change misplaces nothing", arguments: Change.allCases)
    func stale(change: Change) async throws {
        let fixture = try await PlacementFixture(nodes: 2)
        let room = try await fixture.repositories.nodes.get(nodeID(1)).capacity.cpus
        let held = try await fixture.create("held", on: nodeID(1)) { $0.cpus = change == .freed ? room : 1 }.machine
        if change == .freed { try await fixture.create("full", on: nodeID(2)) { $0.cpus = room } }
        try await withController(on: DeafStore(base: fixture.store)) { controller, _ in
            try await apply(change, to: fixture, held: held)
            try await fixture.create("web")
            try await controller.pass()
        }
        #expect(try await fixture.status("web").node == nodeID(1))
    }

    @Test("a batch with a VM that has changed since it was read writes nothing")
    func changedBatch() async throws {
        let fixture = try await PlacementFixture(nodes: 1)
        for name in ["a", "b"] { try await fixture.create(name) }
        let placements = fixture.repositories.placements
        let queue = try await placements.readQueue()
        _ = try await fixture.repositories.machines.updateSpec(queue.machines.items[1].metadata.id) { $0.cpus = 2 }
        #expect(try await !placements.bind(together: queue.machines.items, of: queue, to: nodeID(1)))
        #expect(try await fixture.reservedCPUs() == [0])
    }

    @Test("a scheduler that follows changes decides as one that is built from their result")
    func incremental() {
        let nodes = (1...4).map { Node.simulated("n\($0)", id: nodeID($0), cpus: 8, memory: .gibibytes(64)) }
        func reservation(_ number: Int) -> Reservation {
            var placement = Placement()
            placement.spread = [GroupRule("g\(number % 3)", domain: .node, required: number % 7 == 0)]
            return Reservation(
                machine: MachineID(high: 0, low: UInt64(number % 23)), tenant: "t",
                resources: Resources(MachineSpec(image: "i"), isRunning: number % 5 != 0),
                image: ImageID(high: 0, low: UInt64(number % 4)), placement: placement)
        }
        var followed = Scheduler(ClusterView(members: nodes.map { .init(node: $0) }))
        for step in 0..<300 {
            let changed = reservation(step * 11)
            followed.set(
                step % 3 == 0 ? nil : changed, of: changed.machine, on: nodeID(1 + Int(changed.machine.low) % 4))
            let rebuilt = Scheduler(ClusterView(members: followed.members))
            let demand = Demand(reservation(step))
            #expect(followed.explain(demand) == rebuilt.explain(demand), "step \(step)")
        }
    }
}
