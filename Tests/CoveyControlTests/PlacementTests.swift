import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveyTesting
import Logging
import Testing

/// A store with nodes that send heartbeats and run nothing.
struct PlacementFixture: Sendable {
    static let now: @Sendable () -> Timestamp = { Timestamp(milliseconds: 1_000_000) }
    let store = MemoryStore()
    let repositories: Repositories

    init(nodes: Int, cpus: Int = 4) async throws {
        repositories = try await Repositories.open(store, ids: IdentifierSource(time: Self.now), now: Self.now)
        try await repositories.nodes.formCluster(id: "test")
        for number in 1...nodes {
            try await repositories.nodes.register(
                .simulated("n\(number)", id: nodeID(number), cpus: cpus, memory: .gibibytes(64)))
            _ = try await store.transact(Transaction(success: [.put("presence/\(nodeID(number))", [])]))
        }
    }

    func controller(on node: Int = 1, index: PlacementIndex? = nil) -> PlacementController {
        let silent = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        // Its timer never fires, so that only a change in the store can cause a pass.
        return PlacementController(
            repositories, node: nodeID(node), index: index, now: Self.now, clock: StoreClock(ManualClock()),
            logger: silent)
    }

    @discardableResult
    func create(
        _ name: String, on node: NodeID? = nil, _ change: (inout MachineSpec) -> Void = { _ in }
    ) async throws -> (machine: VirtualMachine, operation: Operation) {
        var spec = MachineSpec(image: "busybox")
        change(&spec)
        return try await repositories.machines.create(.standard, name: name, spec: spec, node: node, requestID: name)
    }

    func status(_ name: String) async throws -> MachineStatus {
        try await repositories.machines.get(.standard, name).status
    }

    func reservedCPUs() async throws -> [Int] {
        try await repositories.placements.view(from: nodeID(1)).members.map(\.reserved.cpus)
    }

    func waitUntilPlaced(_ machine: VirtualMachine) async throws {
        for try await _ in repositories.machines.watch(machine.metadata) {
            if try await repositories.machines.get(machine.metadata.id).status.node != nil { return }
        }
    }

    func running(controllers: Int = 1, _ body: @Sendable () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for node in 1...controllers { group.addTask { try await controller(on: node).run() } }
            defer { group.cancelAll() }
            try await body()
        }
    }
}

@Suite(.timeLimit(.minutes(10))) struct PlacementTests {
    @Test("binding hands a VM and its operation to one node, and no other node hears of them")
    func bind() async throws {
        let fixture = try await PlacementFixture(nodes: 2)
        let (machine, operation) = try await fixture.create("web") {
            $0.placement = vm(0) { $0.nodeID = nodeID(2) }.placement
        }
        #expect(machine.status.node == nil && operation.spec.node == nil)
        try await fixture.controller().pass()
        #expect(try await fixture.status("web").node == nodeID(2))
        #expect(try await fixture.repositories.machines.list(node: nodeID(2)).items.count == 1)
        for (node, expected) in [(1, []), (2, [operation.metadata.id])] {
            let first = try await fixture.repositories.operations.watch(node: nodeID(node)).makeAsyncIterator().next()
            guard case .listed(let listing)? = first else { throw CoveyError(.failure, "no listing") }
            #expect(listing.items.map(\.metadata.id) == expected)
        }
        try await fixture.repositories.operations.updateStatus(operation.metadata.id) { $0.state = .succeeded }
        try await fixture.repositories.machines.remove(machine.metadata.id)
        let left = try await fixture.store.list("").entries.map(\.key.text).filter {
            $0.contains("\(machine.metadata.id)")
        }
        #expect(left == [])
    }

    @Test("a queued VM whose volume is lost with its node does not stay queued")
    func lostVolume() async throws {
        let fixture = try await PlacementFixture(nodes: 2)
        let repositories = fixture.repositories
        let volume = try await repositories.volumes.create(
            .standard, name: "data", spec: VolumeSpec(size: .mebibytes(1)), node: nodeID(2), requestID: "data"
        ).volume.metadata.id
        try await repositories.volumes.updateStatus(volume) { $0.state = .ready }
        try await fixture.create("db") { $0.volumes = [VolumeMount(volume: "data", volumeID: volume, path: "/data")] }
        try await NodeRemoval(repositories.nodes.get(nodeID(2)), from: repositories, isLost: true).perform()
        try await fixture.controller().pass()
        #expect(try await fixture.status("db").node == nodeID(1))
    }

    @Test("a tenant's VMs per node are limited, and a raised limit places the rest")
    func quota() async throws {
        let fixture = try await PlacementFixture(nodes: 2)
        try await fixture.repositories.tenants.setQuota(of: .standard) { $0[.vmsPerNode] = 1 }
        for name in ["a", "b", "c"] { try await fixture.create(name) }
        for _ in 0..<2 { try await fixture.controller().pass() }
        #expect(try await fixture.reservedCPUs() == [1, 1])
        try await fixture.running {
            try await fixture.repositories.tenants.setQuota(of: .standard) { $0[.vmsPerNode] = 2 }
            for machine in try await fixture.repositories.machines.list().items {
                try await fixture.waitUntilPlaced(machine)
            }
        }
    }

    @Test("200 concurrent creates, three controllers that all believe they lead, and forks never exceed capacity")
    func race() async throws {
        let fixture = try await PlacementFixture(nodes: 3, cpus: 20)
        try await fixture.running(controllers: 3) {
            try await withThrowingDiscardingTaskGroup { group in
                for number in 0..<200 {
                    group.addTask {
                        do {
                            try await fixture.create(
                                "vm-\(number)", on: number % 10 == 0 ? nodeID(number % 3 + 1) : nil)
                        } catch let error as CoveyError where error.code == .exhausted {}
                    }
                }
            }
            for try await _ in fixture.repositories.machines.watch() {
                if try await fixture.reservedCPUs().reduce(0, +) >= 60 { break }
            }
        }
        // Nothing was released, so the final sums are the highest.
        #expect(try await fixture.reservedCPUs() == [20, 20, 20])
        let machines = try await fixture.repositories.machines.list().items
        #expect(machines.count { $0.status.node != nil } == 60)
        #expect(try await fixture.repositories.placements.queue().items.count == machines.count - 60)
    }

    @Test("a VM that is created as capacity is freed never stays pending")
    func unblocked() async throws {
        let fixture = try await PlacementFixture(nodes: 1, cpus: 1)
        try await fixture.running {
            var holder = try await fixture.create("vm-0", on: nodeID(1)).machine
            for number in 1...300 {
                let id = holder.metadata.id
                async let freed: Void = fixture.repositories.machines.remove(id)
                holder = try await fixture.create("vm-\(number)").machine
                try await freed
                try await fixture.waitUntilPlaced(holder)
            }
        }
        #expect(try await fixture.reservedCPUs() == [1])
    }

    @Test("a VM that fits nowhere says why, and is placed when a node changes")
    func pending() async throws {
        let fixture = try await PlacementFixture(nodes: 2)
        try await fixture.repositories.nodes.update(nodeID(1)) { $0.spec.cordoned = true }
        try await fixture.repositories.nodes.update(nodeID(2)) { $0.spec.taints = ["gpu"] }
        let machine = try await fixture.create("web").machine
        try await fixture.controller().pass()
        let status = try await fixture.status("web")
        #expect(status.phase == .pending)
        #expect(status.unscheduled?.message == "no node can run it (n1: it is cordoned; n2: it has the taint gpu)")
        try await fixture.running {
            try await fixture.repositories.nodes.update(nodeID(1)) { $0.spec.cordoned = false }
            try await fixture.waitUntilPlaced(machine)
        }
        #expect(try await fixture.status("web").unscheduled == nil)
    }

    @Test("a VM without a node can be stopped, deleted and cancelled")
    func unbound() async throws {
        let fixture = try await PlacementFixture(nodes: 1)
        let (machines, operations) = (fixture.repositories.machines, fixture.repositories.operations)
        try await fixture.repositories.nodes.update(nodeID(1)) { $0.spec.cordoned = true }
        let (stopped, deleted, cancelled) = (
            try await fixture.create("a"), try await fixture.create("b"), try await fixture.create("c")
        )
        let stop = try await machines.updateSpec(stopped.machine.metadata.id, kind: .stopMachine) {
            $0.wanted = .stopped
        }
        let delete = try await machines.updateSpec(deleted.machine.metadata.id, kind: .deleteMachine) {
            $0.markDeleted(because: .requested)
        }
        try await operations.requestCancel(cancelled.operation.metadata.id)
        for _ in 0..<2 { try await fixture.controller().pass() }
        #expect(try await machines.list().items.map { "\($0.metadata.name) \($0.status.phase)" } == ["a stopped"])
        for (operation, state) in [
            (stop.operation, OperationState.succeeded), (delete.operation, .succeeded), (deleted.operation, .cancelled),
            (cancelled.operation, .cancelled),
        ] { #expect(try await operations.get(try #require(operation).metadata.id).status.state == state) }
        #expect(try await fixture.repositories.placements.readQueue().operations == [])
    }

    @Test("two VMs that publish one port get different nodes")
    func ports() async throws {
        let fixture = try await PlacementFixture(nodes: 2)
        let port = try #require(PublishedPort("8080:80"))
        for name in ["a", "b", "c"] {
            try await fixture.create(name) {
                ($0.ports, $0.placement) = ([port], vm(0) { $0.strategy = .leastAvailable }.placement)
            }
        }
        for _ in 0..<3 { try await fixture.controller().pass() }
        #expect(try await fixture.reservedCPUs() == [1, 1])
        let waiting = try await fixture.repositories.placements.queue().items
        #expect(waiting.map { $0.status.unscheduled?.message.contains("another VM publishes port 8080") } == [true])
    }

    @Test(
        "a VM that a node never began goes elsewhere when the node falls silent, and that node can no longer start it")
    func silent() async throws {
        let fixture = try await PlacementFixture(nodes: 2)
        let machines = fixture.repositories.machines
        let (new, begun) = (
            try await fixture.create("new", on: nodeID(2)), try await fixture.create("begun", on: nodeID(2))
        )
        _ = try await machines.writer(for: begun.machine.metadata.id, on: nodeID(2)).beginRun(slots: 0, keeping: nil)
        _ = try await fixture.store.transact(Transaction(success: [.delete("presence/\(nodeID(2))")]))
        try await fixture.running {
            for try await _ in machines.watch() where try await fixture.status("new").node == nodeID(1) { break }
        }
        #expect(try await fixture.status("begun").node == nodeID(2))
        #expect(try await fixture.repositories.operations.get(new.operation.metadata.id).spec.node == nodeID(1))
        await #expect(throws: MachineRebound.self) {
            try await machines.writer(for: new.machine.metadata.id, on: nodeID(2)).beginRun(slots: 0, keeping: nil)
        }
    }

    @Test("a node whose epoch was raised writes nothing until it registers again, and keeps its settings then")
    func epoch() async throws {
        let fixture = try await PlacementFixture(nodes: 1)
        let (nodes, id) = (
            fixture.repositories.nodes, try await fixture.create("web", on: nodeID(1)).machine.metadata.id
        )
        try await nodes.update(nodeID(1)) { ($0.metadata.labels, $0.spec.taints) = (["zone": "a"], ["gpu"]) }
        try await nodes.raiseEpoch(of: nodeID(1))
        await #expect(throws: MachineRebound.self) {
            try await fixture.repositories.machines.writer(for: id, on: nodeID(1)).updateStatus { $0.restarts = 1 }
        }
        let node = try await nodes.register(.simulated("n1", id: nodeID(1)))
        #expect(node.metadata.labels == ["zone": "a"] && node.spec.taints == ["gpu"])
        try await fixture.repositories.machines.writer(for: id, on: nodeID(1)).updateStatus { $0.restarts = 1 }
    }
}
