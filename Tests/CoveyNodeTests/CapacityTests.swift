import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveyTesting
import Logging
import Testing

@Suite(.timeLimit(.minutes(10))) struct CapacityTests {
    /// Runs a test with a node agent and a placement controller, on a node with two CPUs to reserve.
    private func withNode(_ body: @escaping @Sendable (Rig) async throws -> Void) async throws {
        try await Rig.with { rig in
            try await rig.repositories.nodes.register(.simulated("n", id: rig.node, cpus: 2))
            try await rig.repositories.nodes.formCluster(id: "test")
            try rig.start()
            let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            let controller = PlacementController(rig.repositories, node: rig.node, now: Rig.now, logger: logger)
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await controller.run() }
                defer { group.cancelAll() }
                try await body(rig)
            }
        }
    }

    private func queue(
        _ rig: Rig, _ name: String, cpus: Int, priority: Int = 0, preemptible: Bool = false
    ) async throws -> (id: MachineID, operation: Operation) {
        var spec = MachineSpec(image: "busybox", cpus: cpus, program: Program(arguments: ["sleep"]))
        (spec.imageID, spec.kernelID) = (rig.image.metadata.id, rig.kernel.metadata.id)
        spec.placement = Placement()
        spec.placement?.priority = priority
        spec.placement?.preemptible = preemptible
        let made = try await rig.repositories.machines.create(
            .standard, name: name, spec: spec, node: nil, requestID: name)
        return (made.machine.metadata.id, made.operation)
    }

    private func stop(_ rig: Rig, _ id: MachineID) async throws {
        let stopping = try #require(try await rig.want(id, .stopMachine) { $0.wanted = .stopped })
        #expect(try await rig.wait(stopping).status.state == .succeeded)
    }

    private func reserved(_ rig: Rig) async throws -> Resources? {
        try await rig.repositories.placements.view(from: rig.node).members.first?.reserved
    }

    @Test("a stop releases CPUs and memory, and a start waits until they are free again")
    func startWaits() async throws {
        try await withNode { rig in
            let first = try await queue(rig, "first", cpus: 2)
            #expect(try await rig.wait(first.operation).status.state == .succeeded)
            let second = try await queue(rig, "second", cpus: 1)
            try await rig.wait(second.id, "second is postponed") { $0?.status.unscheduled != nil }
            try await stop(rig, first.id)
            #expect(try await rig.wait(second.operation).status.state == .succeeded)

            let start = try #require(try await rig.want(first.id, .startMachine) { $0.wantStart(cold: false) })
            let waiting = try await rig.wait(first.id, "first is queued") { $0?.status.unscheduled != nil }
            #expect(waiting?.status.phase == .pending && waiting?.status.runGeneration == 1)
            try await stop(rig, second.id)
            #expect(try await rig.wait(start).status.state == .succeeded)
            #expect(try await reserved(rig) == Resources(cpus: 2, memory: .mebibytes(256), disk: .gibibytes(20)))
        }
    }

    @Test("a VM that is stopped while it waits leaves the queue")
    func stopWhileWaiting() async throws {
        try await withNode { rig in
            let idle = try await rig.create("idle") { ($0.wanted, $0.startRequest) = (.stopped, 0) }.machine.metadata.id
            _ = try await rig.wait(try await queue(rig, "busy", cpus: 2).operation)
            try await rig.want(idle, .startMachine) { $0.wantStart(cold: false) }
            try await rig.wait(idle, "it is queued") { $0?.status.unscheduled != nil }
            try await stop(rig, idle)
            #expect(try await rig.repositories.placements.queue().items == [])
            #expect(try await rig.repositories.machines.get(idle).status.unscheduled == nil)
        }
    }

    @Test("preemption stops only the less important VM, which runs again when there is room")
    func preemption() async throws {
        try await withNode { rig in
            let low = try await queue(rig, "low", cpus: 1, preemptible: true)
            let middle = try await queue(rig, "middle", cpus: 1, priority: 5, preemptible: true)
            for operation in [low.operation, middle.operation] { _ = try await rig.wait(operation) }
            let high = try await queue(rig, "high", cpus: 1, priority: 9)
            #expect(try await rig.wait(high.operation).status.state == .succeeded)
            let victim = try await rig.repositories.machines.get(low.id).status
            #expect(victim.phase == .pending && victim.pid == nil && victim.lastEnd == .stopped)
            let spared = try await rig.repositories.machines.get(middle.id).status
            #expect(spared.phase == .running && spared.runGeneration == 1)
            try await stop(rig, high.id)
            let back = try await rig.wait(low.id, "low runs again") { $0?.status.phase == .running }
            #expect(back?.status.runGeneration == 2 && back?.status.unscheduled == nil)
        }
    }

    @Test("a VM of an older version gets its reservation when it is adopted")
    func adoption() async throws {
        try await withNode { rig in
            let old = try await queue(rig, "old", cpus: 2)
            _ = try await rig.wait(old.operation)
            await rig.kill()
            _ = try await rig.store.transact(Transaction(success: [.delete("reservation/\(rig.node)/\(old.id)")]))
            #expect(try await reserved(rig) == .zero)
            try rig.start()
            try await rig.eventually("it is reserved") { try await reserved(rig)?.cpus == 2 }
        }
    }

    @Test("a VM that must be on this node is refused if the node is full")
    func pinned() async throws {
        try await withNode { rig in
            _ = try await rig.create("first") { $0.cpus = 2 }
            let error = await #expect(throws: CoveyError.self) { try await rig.create("copy") }
            #expect(error?.code == .exhausted && error?.message == "node n has not enough CPUs (needs 1, 0 free)")
            // A repeated request is not refused for the capacity that it took itself.
            #expect(try await rig.create("first") { $0.cpus = 2 }.machine.metadata.name == "first")
        }
    }
}
