import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("Success means that all output has arrived", .tags(.machine), .serialized, .sharedHost)
struct CompleteOutputTests {
    @Test("output through a child process arrives for exec, run and tasks, and a background process lives on")
    func throughChild() async throws {
        let host = try await TestHost.current()
        let script = "exec > >(sleep 3; cat); echo last"
        try await host.succeed("vm", "create", "--name", "filter", "busybox")
        #expect(try await host.succeed("exec", "filter", "sh", "-c", script).text == "last\n")
        try await host.succeed("exec", "filter", "sh", "-c", "while echo x; do echo >>/tmp/n; sleep 0.2; done &")
        try await host.succeed(
            "exec", "filter", "sh", "-c", "rm /tmp/n; until [ 0$(cat /tmp/n | wc -l) -ge 3 ]; do sleep 0.2; done")
        try await host.succeed("rm", "-f", "filter")
        // Another user's command runs in a PID namespace of its own.
        let run = try await host.succeed("run", "--rm", "--user", "nobody", "busybox", "sh", "-c", script)
        #expect(run.text == "last\n")
        #expect(try await host.succeed("task", "run", "busybox", "sh", "-c", script).text == "last\n")
    }

    @Test("a task run whose reader falls behind the log's size fails, although the task succeeds")
    func slowTaskReader() async throws {
        let host = try await TestHost.current()
        let script = #"""
            ("$1" task run --name flood busybox head -c 30000000 /dev/zero; echo "code $?" >&2) |
                (head -c 1; "$1" task wait flood; cat) >/dev/null
            """#
        let outcome = try await runProgram(
            "/bin/sh", ["-c", script, "sh", host.programs.covey], environment: ["COVEY_HOST": host.socket],
            limit: .seconds(400))
        #expect(outcome.error.contains("some of its output was lost"), "\(outcome)")
        #expect(outcome.error.hasSuffix("code 125\n"), "\(outcome)")
    }

    @Test("concurrent execs on a throttled VM each run once, and return their own exit code")
    func throttled() async throws {
        let host = try await TestHost.current()
        let count = Soak.count(30, soak: 200)
        try await host.succeed("vm", "create", "--name", "slow", "busybox")
        let vmm = try #require(try await host.ready("slow").status.pid)
        // No time at all for longer than a request's deadline, and then a twentieth or a quarter of a core.
        #expect(kill(vmm, SIGSTOP) == 0)
        let throttle = Task {
            defer { _ = kill(vmm, SIGCONT) }
            try await Task.sleep(for: .seconds(13))
            while kill(vmm, SIGCONT) == 0 {
                try await Task.sleep(for: .milliseconds(25))
                _ = kill(vmm, SIGSTOP)
                try await Task.sleep(for: .milliseconds(Soak.count(75, soak: 475)))
            }
        }
        defer { throttle.cancel() }
        // One shell starts the clients: the test's own threads would limit how many run at once.
        let script = #"""
            for i in $(seq $3); do
                (said=$(COVEY_HOST=$2 "$1" exec slow sh -c "echo $i >>/dev/shm/ran; echo out$i; exit $((i % 100))" 2>&1)
                echo "$i $? $said") &
            done
            wait
            """#
        let outcome = try await runProgram(
            "/bin/sh", ["-c", script, "sh", host.programs.covey, host.socket, "\(count)"], limit: .seconds(900))
        throttle.cancel()
        _ = await throttle.result
        #expect(outcome.lines.sorted() == (1...count).map { "\($0) \($0 % 100) out\($0)" }.sorted())
        let ran = try await host.succeed("exec", "slow", "cat", "/dev/shm/ran").lines
        #expect(ran.compactMap { Int($0) }.sorted() == Array(1...count))
    }
}

@Suite("Output while the daemon is down", .tags(.machine), .serialized, .host(templates: false))
struct OutageOutputTests {
    @Test("run loses no output during a daemon restart")
    func restart() async throws {
        let host = try await TestHost.current()
        let script = "echo up; sleep 4; echo writing >/dev/console; seq 200000; exit 3"
        async let client = host.run("run", "--name", "whole", "busybox", "sh", "-c", script, limit: .seconds(400))
        try await eventually("the command runs", within: .seconds(120)) {
            try await host.run("logs", "whole").text.hasPrefix("up\n")
        }
        let console = "\(host.root)/vms/\(try await host.inspect("whole").id)/logs/console.log"
        try await host.killDaemon()
        try await eventually("the command writes") { try readText(console).contains("writing") }
        try await Task.sleep(for: .seconds(2))
        try await host.start()
        let whole = try await client
        #expect(whole.code == 3 && whole.error.isEmpty, "\(whole.code) \(whole.error)")
        let isComplete = whole.lines == ["up"] + (1...200_000).map { "\($0)" }
        #expect(isComplete, "\(whole.lines.count) lines")
        try await host.succeed("rm", "-f", "whole")
    }

    @Test("the main process outlives a long outage, and run then fails because output was lost")
    func lost() async throws {
        let host = try await TestHost.current()
        let (script, log) = ("echo up; sleep 6; seq 200000; echo written >/dev/console", "\(host.folder)/client.log")
        let client = try Child(
            [host.programs.covey, "run", "--name", "gap", "busybox", "sh", "-c", script],
            environment: ["COVEY_HOST": host.socket], log: log)
        defer { try? client.send(SIGKILL) }
        try await eventually("the command runs", within: .seconds(120)) { try readText(log).contains("up\n") }
        let console = "\(host.root)/vms/\(try await host.inspect("gap").id)/logs/console.log"
        // A client that noticed the outage would give up before the guest does.
        try client.send(SIGSTOP)
        try await host.killDaemon()
        try await eventually("the command goes on", within: .seconds(180)) { try readText(console).contains("written") }
        try await host.start()
        try client.send(SIGCONT)
        #expect(try await client.end(within: .seconds(120)) == .exited(125))
        let said = String(decoding: try readFile(log).suffix(400), as: UTF8.self)
        #expect(said.contains("bytes of output were lost; the command itself exited with code 0"), "\(said)")
        try await host.succeed("rm", "-f", "gap")
    }
}
