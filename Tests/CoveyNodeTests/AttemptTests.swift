import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Logging
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct AttemptTests {
    /// Runs a test with a task controller.
    private func with(_ body: @escaping @Sendable (Rig) async throws -> Void) async throws {
        try await Rig.with { rig in
            try await rig.repositories.nodes.register(.simulated("n", id: rig.node))
            let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    try await TaskController(rig.repositories, node: rig.node, now: Rig.now, logger: logger).run()
                }
                defer { group.cancelAll() }
                try await body(rig)
            }
            try await rig.eventually("nothing is left") { try await rig.leftovers() == [] }
        }
    }

    private func submit(_ rig: Rig, _ words: String..., timeout: Int64? = nil) async throws -> TaskID {
        var spec = TaskSpec(program: Program(arguments: words), machine: MachineSpec(image: "busybox", ready: .agent))
        (spec.machine.imageID, spec.machine.kernelID) = (rig.image.metadata.id, rig.kernel.metadata.id)
        (spec.options.timeoutMilliseconds, spec.machine.stopTimeoutMilliseconds) = (timeout, 20)
        return try await rig.repositories.tasks.create(.standard, name: words[0], spec: spec, requestID: words[0])
            .metadata.id
    }

    private func result(_ id: TaskID, _ rig: Rig) async throws -> BatchTask {
        try await rig.eventually("the task has its result") {
            try await rig.repositories.tasks.get(id).status.phase.isFinal
        }
        return try await rig.repositories.tasks.get(id)
    }

    private func log(_ task: BatchTask, _ rig: Rig) async throws -> String {
        var bytes: [UInt8] = []
        try await #require(rig.current).taskOutputs.readLog(
            of: task, try task.attempt(nil), from: TaskLogPosition(), follow: true
        ) {
            bytes += $0.chunk.bytes
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    @Test("exit codes, a missing command and a timeout become results")
    func results() async throws {
        try await with { rig in
            try rig.start()
            let ids = [
                try await submit(rig, "exit", "3"), try await submit(rig, "absent"),
                try await submit(rig, "sleep", timeout: 50),
            ]
            for (id, code) in zip(ids, [3, 127, 124] as [Int32]) {
                #expect(try await result(id, rig).status.attempts.map(\.result?.exitCode) == [code])
            }
        }
    }

    @Test(
        "an agent that dies continues the attempt, and its log outlives the VM",
        arguments: ["start.resumed", "task.started", "task.saved", "delete.cleaned", "delete.disk", "delete.folder"])
    func crash(at point: String) async throws {
        try await with { rig in
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: point) { died.finish() })
            let id = try await submit(rig, "say", "hello")
            try await deaths.end()
            await rig.kill()
            try rig.start()
            let task = try await result(id, rig)
            #expect(task.status.attempts.map(\.result?.outcome) == [.succeeded])
            #expect(try await log(task, rig) == "hello\n")
        }
    }

    @Test("a restarted agent has adopted the running command before the attempt can request it again")
    func adoption() async throws {
        try await with { rig in
            let (deaths, died) = AsyncStream<Void>.makeStream()
            try rig.start(faults: dieOnce(at: "task.started") { died.finish() })
            let id = try await submit(rig, "sleep")
            try await deaths.end()
            await rig.kill()
            let machine = try #require(try await rig.repositories.tasks.get(id).status.openAttempt?.machine)
            let (adopted, report) = AsyncStream<[String]>.makeStream()
            try rig.start(
                faults: FaultPoints { point in
                    guard point == "guest.reconnected" else { return }
                    report.yield(rig.current?.channels.channels(machine).map(\.id) ?? [])
                })
            let execs = await adopted.first { _ in true }
            #expect(execs?.contains(TaskAssignment.exec) == true)
            try await rig.repositories.tasks.cancel(id)
            #expect(try await result(id, rig).status.attempts.map(\.result?.outcome) == [.cancelled])
        }
    }

    @Test("a VM that is stopped under its command costs an attempt but no retry, and a cancellation ends the next")
    func lost() async throws {
        try await with { rig in
            try rig.start()
            let id = try await submit(rig, "sleep")
            for number in 1...2 {
                try await rig.eventually("attempt \(number) has started") {
                    let attempt = try await rig.repositories.tasks.get(id).status.openAttempt
                    return attempt?.number == number && attempt?.startedAt != nil
                }
                let machine = try #require(try await rig.repositories.tasks.get(id).status.openAttempt?.machine)
                if number == 1 { try await rig.want(machine, .stopMachine) { $0.wanted = .stopped } }
            }
            try await rig.repositories.tasks.cancel(id)
            let status = try await result(id, rig).status
            #expect(status.attempts.map(\.result?.outcome) == [.lost, .cancelled] && status.failures == 0)
        }
    }

    @Test("output goes with its task, and the oldest goes when there is too much")
    func sweep() async throws {
        try await with { rig in
            let outputs = try rig.start().taskOutputs
            let (old, new) = (
                try await result(try await submit(rig, "say", "a"), rig), try await submit(rig, "exit", "0")
            )
            _ = try await result(new, rig)
            try await rig.repositories.tasks.cancel(new, deletes: true)
            try await rig.eventually("the task is gone") {
                try await rig.repositories.tasks.missing(among: [new]) == [new]
            }
            try await outputs.sweep()
            #expect(try listFolder(rig.layout.tasks) == ["\(old.metadata.id)"])
            #expect(try await log(old, rig) == "a\n")
            try await outputs.sweep(limit: ByteCount(1))
            await #expect(throws: CoveyError.self) { try await log(old, rig) }
        }
    }

    @Test("one tenant's output does not evict another's")
    func shares() async throws {
        try await Rig.with { rig in
            let outputs = try rig.start().taskOutputs
            var files: [String] = []
            for (index, tenant) in ["quiet", "busy", "busy"].enumerated() {
                let spec = TaskSpec(program: Program(arguments: ["true"]), machine: MachineSpec(image: "busybox"))
                let task = try await rig.repositories.tasks.create(
                    try Tenant(tenant), name: "t\(index)", spec: spec, requestID: "t\(index)")
                let directory = outputs.directory(task.metadata.id, 1)
                try makeFolder("\(directory)/log")
                try writeFileAtomically("\(directory)/0.tar", [UInt8](repeating: 1, count: 1 << 20))
                files.append("\(directory)/0.tar")
            }
            try await outputs.sweep(limit: .kibibytes(1536))
            #expect(fileExists(files[0]))
            #expect(files.dropFirst().filter { fileExists($0) }.count == 1)
        }
    }

    @Test("on a full disk the output of a removed task goes without waiting for the next sweep")
    func fullDisk() async throws {
        try await with { rig in
            try rig.start(diskLeft: { ByteCount(0) })
            let task = try await submit(rig, "say", "a")
            _ = try await result(task, rig)
            #expect(try listFolder(rig.layout.tasks) == ["\(task)"])
            try await rig.repositories.tasks.cancel(task, deletes: true)
            try await rig.eventually("its output is gone") { try listFolder(rig.layout.tasks).isEmpty }
        }
    }

    @Test("the usage history has the host, and forgets a deleted VM")
    func history() async throws {
        try await with { rig in
            let history = UsageHistory(of: try rig.start())
            let (machine, created) = try await rig.create("web")
            _ = try await rig.wait(created)
            for _ in 0..<125 { try await history.record() }
            let host = try await history.history(of: nil)
            #expect(host.count == 122 && host.allSatisfy { $0.cpuNanoseconds > 0 && $0.memoryBytes > 0 })
            #expect(try await history.history(of: machine.metadata.id).count == 121)
            try await rig.want(machine.metadata.id, .deleteMachine) {
                $0.wanted = .stopped; $0.markDeleted(because: .requested)
            }
            try await rig.eventually("the VM is forgotten") {
                try await history.record()
                return try await history.history(of: machine.metadata.id).isEmpty
            }
        }
    }
}
