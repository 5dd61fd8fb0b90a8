import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveyTesting
import Logging
import Synchronization
import Testing

/// A node that is only a record. The test ends its VMs.
private final class Queue: Sendable {
    private final class Clock: Sendable { let now = Mutex(Timestamp(milliseconds: 1_800_000_000_000)) }

    let store = MemoryStore()
    let repositories: Repositories
    private let clock = Clock()

    init(cpus: Int = 100) async throws {
        let now: @Sendable () -> Timestamp = { [clock] in
            clock.now.withLock { now in
                now = now.advanced(by: .milliseconds(1))
                return now
            }
        }
        repositories = try await Repositories.open(store, ids: IdentifierSource(time: now), now: now)
        try await repositories.nodes.register(.simulated("n", id: nodeID(1), cpus: cpus, memory: .gibibytes(64)))
        _ = try await store.transact(Transaction(success: [.put("presence/\(nodeID(1))", [])]))
    }

    @discardableResult
    func submit(_ name: String, in tenant: String = "default", _ change: (inout TaskSpec) -> Void = { _ in })
        async throws -> TaskID
    {
        var spec = TaskSpec(program: Program(arguments: ["true"]), machine: MachineSpec(image: "busybox"))
        spec.machine.placement = Placement()
        change(&spec)
        return try await repositories.tasks.create(try Tenant(tenant), name: name, spec: spec, requestID: name).metadata
            .id
    }

    /// Lets time pass, and the controller do all that it can. Returns the names of the tasks that have a VM.
    @discardableResult
    func settle(after time: Duration = .zero) async throws -> [String] {
        clock.now.withLock { $0 = $0.advanced(by: time) }
        let controller = TaskController(
            repositories, node: nodeID(1), now: repositories.now, logger: ClusterSimulation.logger)
        while try await controller.pass().revision != store.currentRevision() {}
        return try await repositories.machines.list().items.compactMap {
            $0.spec.task?.program.environment["COVEY_TASK"]
        }.sorted()
    }

    /// Removes a task's VM with a result, as its node would.
    @discardableResult
    func end(_ name: String, in tenant: String = "default", _ outcome: AttemptResult.Outcome?) async throws -> [String]
    {
        let machine = try #require(
            try await repositories.tasks.get(try Tenant(tenant), name).status.openAttempt?.machine)
        try await repositories.machines.remove(machine, result: outcome.map { AttemptResult($0) })
        return try await settle()
    }

    subscript(name: String) -> TaskStatus {
        get async throws { try await repositories.tasks.get(.standard, name).status }
    }

    func taskKeys() async throws -> [String] {
        try await store.list("").entries.map(\.key.text).filter { $0.hasPrefix("tasks/") || $0.contains("/task/") }
    }
}

@Suite(.timeLimit(.minutes(10))) struct TaskTests {
    @Test("a command is retried with back-off, and lost attempts are counted apart")
    func retries() async throws {
        let queue = try await Queue()
        try await queue.submit("t") { ($0.options.retries, $0.options.retryDelayMilliseconds) = (2, 10000) }
        try await queue.settle()
        #expect(try await queue.end("t", .failed) == [])
        #expect(try await queue.settle(after: .seconds(11)) == ["t"])
        try await queue.end("t", .lost)
        #expect(try await queue.settle(after: .seconds(5)) == ["t"])
        try await queue.end("t", .timedOut)
        #expect(try await queue.settle(after: .seconds(11)) == [])
        #expect(try await queue.settle(after: .seconds(11)) == ["t"])
        try await queue.end("t", .failed)
        let status = try await queue["t"]
        #expect(status.phase == .failed && status.failures == 3 && status.infrastructureFailures == 1)
        #expect(try await queue.repositories.events.list(.standard).items.contains { $0.reason == .taskFailed })
    }

    @Test("a task that never starts fails in the end")
    func infrastructure() async throws {
        let queue = try await Queue()
        try await queue.submit("t")
        for _ in 0..<TaskOptions.infrastructureLimit {
            try await queue.settle(after: .seconds(300))
            try await queue.end("t", .startFailed)
        }
        #expect(try await queue["t"].reason == "InfrastructureFailed")
    }

    @Test("priority orders a tenant's queue, and the tenant with the fewest running tasks goes first")
    func order() async throws {
        let queue = try await Queue(cpus: 2)
        for number in 1...4 {
            try await queue.submit("a\(number)") { $0.machine.placement?.priority = number == 4 ? 9 : 0 }
        }
        #expect(try await queue.settle() == ["a1", "a4"])
        #expect(try await queue["a2"].message?.contains("no node can run it") == true)
        for number in 1...2 { try await queue.submit("b\(number)", in: "other") }
        #expect(try await queue.end("a4", .succeeded) == ["a1", "b1"])
        #expect(try await queue.end("a1", .succeeded) == ["a2", "b1"])
    }

    @Test("a task over quota waits and says why")
    func quota() async throws {
        let queue = try await Queue()
        try await queue.repositories.tenants.setQuota(of: .standard) { ($0[.vms], $0[.tasks]) = (1, 2) }
        for name in ["a", "b"] { try await queue.submit(name) }
        #expect(try await queue.settle() == ["a"])
        let status = try await queue["b"]
        #expect(status.reason == "Quota" && status.message?.contains("vms") == true, "\(status)")
        await #expect(throws: CoveyError.self) { try await queue.submit("c") }
        #expect(try await queue.end("a", .succeeded) == ["b"])
    }

    @Test("a task runs after its dependencies, and fails with them")
    func dependencies() async throws {
        let queue = try await Queue()
        let first = [try await queue.submit("a"), try await queue.submit("b")]
        let middle = try await queue.submit("c") { $0.after = first }
        try await queue.submit("d") { $0.after = [middle] }
        #expect(try await queue.settle() == ["a", "b"])
        #expect(try await queue.end("a", .succeeded) == ["b"])
        #expect(try await queue.end("b", .succeeded) == ["c"])
        #expect(try await queue.end("c", .failed) == [])
        #expect(try await queue["d"].reason == "DependencyFailed")
        await #expect(throws: CoveyError.self) { try await queue.submit("e") { $0.after = [middle] } }
    }

    @Test("an array keeps to its parallelism, a retry runs only what failed, and retention removes every key")
    func array() async throws {
        let queue = try await Queue()
        let id = try await queue.submit("x") { ($0.options.count, $0.options.parallel) = (3, 2) }
        #expect(try await queue.settle() == ["x.0", "x.1"])
        #expect(try await queue.end("x.1", .failed) == ["x.0", "x.2"])
        for name in ["x.0", "x.2"] { try await queue.end(name, .succeeded) }
        #expect(try await queue["x"].phase == .failed)
        _ = try await queue.repositories.tasks.retry(id, requestID: "again")
        #expect(try await queue.settle() == ["x.1"])
        try await queue.end("x.1", .succeeded)
        #expect(try await queue["x"].phase == .succeeded)
        try await queue.settle(after: .seconds(6 * 86400))
        #expect(try await queue["x.1"].attempts.count == 2)
        try await queue.settle(after: .seconds(2 * 86400))
        #expect(try await queue.taskKeys() == [])
        #expect(try await queue.repositories.tenants.get(.standard).status.usage[.tasks] ?? 0 == 0)
    }

    @Test("an array continues under a new leader that remembers it as it was submitted")
    func newLeader() async throws {
        let queue = try await Queue()
        try await queue.submit("x") {
            $0.options.count = 3
            $0.options.parallel = 2
        }
        let now = queue.repositories.now
        let former = try await Repositories.open(queue.store, ids: IdentifierSource(time: now), now: now)
        let controller = TaskController(former, node: nodeID(1), now: now, logger: ClusterSimulation.logger)
        while try await controller.pass().revision != queue.store.currentRevision() {}
        #expect(try await queue.end("x.0", .succeeded) == ["x.1", "x.2"])
    }

    @Test("a large array is deleted from any state, and a listing pages past its tasks")
    func deletion() async throws {
        let queue = try await Queue(cpus: 1)
        for name in ["w", "x-1", "y"] { try await queue.repositories.tasks.cancel(try await queue.submit(name)) }
        let id = try await queue.submit("x") { ($0.options.count, $0.options.parallel) = (500, 100) }
        #expect(try await queue.settle() == ["x.0"])
        var (names, token) = ([String](), "")
        repeat {
            let page = try await queue.repositories.tasks.page(.standard, parent: nil, token: token, limit: 2)
            (names, token) = (names + page.tasks.map(\.metadata.name), page.next)
        } while !token.isEmpty
        #expect(names == ["w", "x", "x-1", "y"])
        try await queue.repositories.tasks.cancel(id, deletes: true)
        try await queue.settle()
        #expect(try await queue.repositories.machines.list().items.map(\.spec.deleting) == [true])
        try await queue.end("x.0", nil)
        try await queue.settle(after: .seconds(8 * 86400))
        #expect(try await queue.taskKeys() == [])
    }

    @Test("a schedule follows its overlap policy, and missed runs become one", arguments: TaskSchedule.Overlap.allCases)
    func schedule(overlap: TaskSchedule.Overlap) async throws {
        let queue = try await Queue()
        let id = try await queue.submit("s") { $0.options.schedule = TaskSchedule(cron: "@hourly", overlap: overlap) }
        #expect(try await queue.settle() == [])
        let (first, second) = ("s.20270115-0900", "s.20270115-1200")
        #expect(try await queue.settle(after: .seconds(3 * 3600)) == [first])
        var running = try await queue.settle(after: .seconds(3600))
        if overlap == .replace { running = try await queue.end(first, nil) }
        #expect(running == [.skip: [first], .allow: [first, second], .replace: [second]][overlap])
        try await queue.repositories.tasks.cancel(id)
        for name in try await queue.settle() { try await queue.end(name, nil) }
        #expect(try await queue["s"].phase == .cancelled)
        #expect(try await queue.settle(after: .seconds(7200)) == [])
    }
}
