import CoveyModel
import CoveySystem
import FoundationEssentials
import Glibc
import Testing

extension Outcome {
    /// What `-o json` has printed.
    func decoded<T: Decodable>(as type: T.Type = T.self) throws -> T {
        try JSONDecoder().decode(type, from: Data(bytes))
    }
}

@Suite(
    "Tasks on one host", .tags(.machine), .serialized, .host("log:\n  format: json\n  level: debug\n", templates: false)
)
struct TaskTests {
    @Test("a task gets its input, is retried, and leaves its exit code, logs and files but no VM", .sharedHost)
    func life() async throws {
        let host = try await TestHost.current()
        try writeFileAtomically("\(host.folder)/in", Array("input\n".utf8), mode: 0o644)
        let script =
            "mkdir out; cp /in out/copy; echo $A $COVEY_TASK_ATTEMPT $PWD $(id -u); echo e >/proc/1/fd/2; exit $((COVEY_TASK_ATTEMPT + 2))"
        let run = try await host.run(
            "task", "run", "--name", "job", "--retries", "1", "--retry-delay", "0s", "-e", "A=a", "-w", "/tmp", "-u",
            "7",
            "--file", "\(host.folder)/in:/in", "--collect", "/tmp/out", "--collect", "/absent", "busybox", "sh", "-c",
            script,
            limit: .seconds(180))
        #expect(
            run.code == 4 && run.lines == ["a 1 /tmp 7", "a 2 /tmp 7"] && run.error.contains("attempt 2"), "\(run)")
        #expect(run.error.contains("cannot collect /absent"), "\(run)")
        #expect(try await host.succeed("ps", "-aq").lines == [])
        let first = try await host.succeed("task", "logs", "--attempt", "1", "job")
        #expect(first.text == "a 1 /tmp 7\n" && first.error == "e\n")
        #expect(try await host.run("task", "wait", "job").code == 4)
        try await host.succeed("task", "cp", "job:/tmp/out", "\(host.folder)/got")
        #expect(try readText("\(host.folder)/got/copy") == "input\n")
        let absent = try await host.run("task", "cp", "job:/absent", "-")
        #expect(absent.code == 3 && absent.error.contains("/absent"), "\(absent)")
        try await host.succeed("task", "rm", "job")
        #expect(try await host.run("task", "inspect", "job").code == 3)
    }

    @Test("endless output is truncated with a notice", .sharedHost)
    func endless() async throws {
        let host = try await TestHost.current()
        try await host.succeed(
            "task", "run", "-d", "--name", "loud", "busybox", "sh", "-c", "head -c 20000000 /dev/zero; echo end")
        try await host.succeed("task", "wait", "loud", limit: .seconds(300))
        let log = try await host.succeed("task", "logs", "loud")
        #expect(
            log.text.hasSuffix("end\n") && log.bytes.count < 17 << 20 && log.error.contains("truncated"), "\(log.error)"
        )
    }

    @Test("the attempt, its timeout and the client outlast a killed daemon")
    func daemonDeath() async throws {
        let host = try await TestHost.current()
        let log = "\(host.folder)/slow.log"
        let client = try Child(
            [host.programs.covey, "task", "run", "--timeout", "12s", "busybox", "sh", "-c", "echo up; sleep 999"],
            environment: ["COVEY_HOST": host.socket], log: log)
        defer { try? client.send(SIGKILL) }
        try await eventually("the command runs", within: .seconds(90)) { try readText(log).contains("up\n") }
        try await host.killDaemon()
        try await host.start()
        #expect(try await client.end(within: .seconds(120)) == .exited(124))
        let text = try readText(log)
        #expect(text.hasPrefix("up\nerror: ") && text.contains("did not finish within 12s"), "\(text)")
    }

    @Test("an array runs from a pool after a task from a snapshot, and Ctrl-C cancels", .sharedHost)
    func warm() async throws {
        let host = try await TestHost.current()
        try await host.succeed("vm", "create", "--name", "model", "--wait", "ready", "busybox")
        try await host.succeed("exec", "model", "sh", "-c", "echo warm > /dev/shm/f")
        try await host.succeed("snapshot", "create", "model", "warm")
        try await host.succeed("pool", "create", "ci", "--from", "warm", "--size", "1")
        try await host.succeed("rm", "-f", "model")
        try await eventually("the pool is full", within: .seconds(90)) {
            try await host.succeed("pool", "ls").text.contains("1/1")
        }
        try await host.succeed("task", "run", "-d", "--name", "first", "--snapshot", "warm", "cat", "/dev/shm/f")
        let array = try await host.succeed(
            "task", "run", "--name", "all", "--after", "first", "--count", "3", "--parallel", "2", "--pool", "ci", "-e",
            "A=a",
            "--collect", "/i", "sh", "-c", "echo $COVEY_TASK_INDEX $A $(cat /dev/shm/f) | tee /i", limit: .seconds(180))
        #expect(array.lines == ["0 a warm", "1 a warm", "2 a warm"], "\(array)")
        #expect(try await host.succeed("task", "logs", "first").text == "warm\n")
        try await host.succeed("task", "cp", "all", "\(host.folder)/all")
        #expect(try readText("\(host.folder)/all/2/i") == "2 a warm\n")
        #expect(try await host.succeed("pool", "inspect", "ci", "-o", "json").decoded(as: Pool.self).status.hits >= 1)
        try await collecting(host)
        try await host.succeed("run", "-d", "--rm", "--name", "brief", "--pool", "ci", "true")
        try await eventually("the daemon removes it", within: .seconds(90)) { try await host.isGone("brief") }
        let client = try Child(
            [host.programs.covey, "task", "run", "--name", "long", "--pool", "ci", "sh", "-c", "echo up; sleep 999"],
            environment: ["COVEY_HOST": host.socket], log: "\(host.folder)/client.log")
        defer { try? client.send(SIGKILL) }
        try await eventually("the command runs", within: .seconds(90)) {
            try readText("\(host.folder)/client.log").contains("up\n")
        }
        #expect(try await host.run("task", "rm", "long").code == 4)
        try client.send(SIGINT)
        #expect(try await client.end(within: .seconds(90)) == .exited(130))
        #expect(
            try await host.succeed("task", "ls").lines.contains { $0.hasPrefix("long") && $0.contains("cancelled") })
        try await host.succeed("task", "rm", "all", "first", "long")
        try await host.succeed("pool", "rm", "ci")
        try await host.succeed("snapshot", "rm", "warm")
    }

    /// A missing path fails a task, and paths with the same name are not copied over each other.
    private func collecting(_ host: TestHost) async throws {
        let run = try await host.run(
            "task", "run", "--name", "partial", "--pool", "ci", "--collect", "/a/out", "--collect", "/missing",
            "--collect", "/b/.", "sh", "-c", "mkdir -p /a/out /b/out; echo A >/a/out/r; echo B >/b/out/r",
            limit: .seconds(180))
        let (wait, list) = (try await host.run("task", "wait", "partial"), try await host.succeed("task", "ls"))
        for outcome in [run, wait] {
            #expect(outcome.code == 125 && outcome.error.contains("cannot collect /missing"), "\(outcome)")
        }
        #expect(list.lines.contains { $0.hasPrefix("partial") && $0.contains("failed") && $0.contains("/missing") })
        let clash = try await host.run("task", "cp", "partial", "\(host.folder)/clash")
        #expect(clash.code == 4 && clash.error.contains("/a/out and /b/."), "\(clash)")
        #expect(try listFolder("\(host.folder)/clash") == [])
        try await host.succeed("task", "cp", "partial:/a/out", "\(host.folder)/clash")
        #expect(try readText("\(host.folder)/clash/out/r") == "A\n")
        try await host.succeed("task", "rm", "partial")
    }

    @Test("each line of a JSON log is an object, and those of a call have its request id")
    func jsonLog() async throws {
        let host = try await TestHost.current()
        #expect(try await host.run("task", "cancel", "absent").code == 3)
        let lines = String(decoding: try readFile(host.log, limit: 64 << 20), as: UTF8.self).split(
            separator: "\n", omittingEmptySubsequences: false
        )
        .dropLast()
        let entries = try lines.map { try JSONDecoder().decode([String: String].self, from: Data($0.utf8)) }
        #expect(entries.allSatisfy { $0["time"] != nil && $0["level"] != nil && $0["message"] != nil })
        #expect(entries.contains { $0["method"] == "covey.v1.Tasks/Cancel" && $0["request_id"] != nil })
    }
}
