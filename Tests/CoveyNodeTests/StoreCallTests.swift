import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveyTesting
import Logging
import Testing

@Suite(.timeLimit(.minutes(10))) struct StoreCallTests {
    @Test("a task of a batch takes at most 50 store calls, from its queue to its result")
    func task() async throws {
        try await Rig.with { rig in
            let (store, count) = (CountingStore(rig.store), 32)
            let repositories = try await Repositories.open(store, ids: Rig.ids, now: Rig.now)
            try await repositories.nodes.register(.simulated("n", id: rig.node, cpus: count, memory: .gibibytes(64)))
            try rig.start(repositories: repositories)
            let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            let controller = TaskController(repositories, node: rig.node, now: Rig.now, logger: logger)
            var spec = TaskSpec(
                program: Program(arguments: ["exit", "0"]), machine: MachineSpec(image: "busybox", ready: .agent))
            (spec.machine.imageID, spec.machine.kernelID) = (rig.image.metadata.id, rig.kernel.metadata.id)
            func run(_ names: [String]) async throws -> CountingStore.Counts {
                for name in names {
                    _ = try await repositories.tasks.create(.standard, name: name, spec: spec, requestID: name)
                }
                _ = store.take()
                try await controller.pass()
                try await rig.eventually("the VMs are gone") {
                    try await rig.repositories.machines.list().items.isEmpty
                }
                try await controller.pass()
                for name in names {
                    #expect(try await rig.repositories.tasks.get(.standard, name).status.phase == .succeeded)
                }
                return store.take()
            }
            _ = try await run(["first"])
            let counts = try await run((1...count).map { "t\($0)" })
            #expect(counts.total <= 50 * count, "\(counts.calls.sorted { $0.value > $1.value })")
        }
    }

    @Test("a create, a lookup of an unknown name and a list page read as much among 200 VMs as among 20")
    func scale() async throws {
        let store = CountingStore(MemoryStore())
        let repositories = try await Repositories.open(store, ids: Rig.ids, now: Rig.now)
        let (machines, node) = (repositories.machines, Rig.ids.next(Node.self))
        try await repositories.nodes.register(.simulated("n", id: node, cpus: 200, memory: .gibibytes(1024)))
        func create(_ number: Int) async throws {
            _ = try await machines.create(
                .standard, name: "v\(number)", spec: MachineSpec(image: "i"), node: node, requestID: "\(number)")
        }
        var seen: [CountingStore.Counts] = []
        for number in 1...200 {
            _ = store.take()
            try await create(number)
            guard number == 20 || number == 200 else { continue }
            #expect(try await ifFound { try await machines.get(.standard, "unknown") } == nil)
            #expect(try await ifFound { try await machines.get(.standard, "\(node)") } == nil)
            let id = try await machines.get(.standard, "v1").metadata.id
            #expect(try await machines.get(.standard, "\(id)".uppercased()).metadata.name == "v1")
            #expect(try await machines.page(.standard, labels: [:], after: "", limit: 10).items.count == 10)
            seen.append(store.take())
        }
        #expect(seen[0] == seen[1])
        // The node is full, and a deletion makes room for exactly one more.
        try await machines.remove(machines.get(.standard, "v1").metadata.id)
        try await create(201)
        let refusal = await #expect(throws: CoveyError.self) { try await create(202) }
        #expect(refusal?.code == .exhausted)
    }
}
