import CoveySystem
import Glibc
import Testing

@Suite("Writes survive the end of a VM", .tags(.machine), .serialized, .sharedHost) struct WritesSurviveTests {
    /// Writes /v/NAME without a sync, and /v/NAME-signal at the stop signal.
    private func writer(_ name: String) -> String {
        "trap 'echo yes >/v/\(name)-signal; exit' USR1; echo yes >/v/\(name); echo up >/proc/1/fd/1; "
            + "while :; do sleep 1; done"
    }

    @Test("a task's cancellation, an expiry, a kill and a forced removal keep unsynced writes")
    func volume() async throws {
        let host = try await TestHost.current()
        try await host.succeed("volume", "create", "lasting", "--size", "32M")
        let options = [
            "--volume", "lasting:/v", "--stop-signal", "USR1", "--stop-timeout", "60s", "busybox", "sh", "-c",
        ]
        func start(_ verb: [String], _ name: String, logs: [String]) async throws {
            let started = try await host.run(verb + ["-d", "--name", name] + options + [writer(name)])
            try #require(started.code == 0, "\(started)")
            try await eventually("\(name) has written", within: .seconds(180)) {
                try await host.run(logs + [name]).text == "up\n"
            }
        }
        try await start(["task", "run"], "cancelled", logs: ["task", "logs"])
        try await host.succeed("task", "cancel", "cancelled", limit: .seconds(180))
        try await host.succeed("task", "rm", "cancelled")
        try await start(["run"], "expired", logs: ["logs"])
        try await host.succeed("vm", "set", "expired", "--ttl", "1s")
        try await eventually("it has expired", within: .seconds(180)) { try await host.isGone("expired") }
        try await start(["run"], "killed", logs: ["logs"])
        try await host.succeed("exec", "killed", "sh", "-c", "echo yes >/root-disk")
        try await host.succeed("kill", "killed")
        try await host.succeed("start", "killed")
        try await host.succeed("exec", "killed", "sh", "-c", "cp /root-disk /v/removed")
        try await host.succeed("rm", "-f", "killed")
        // A reader is refused unless the volume was unmounted.
        let kept = try await host.succeed(
            "run", "--rm", "--volume", "lasting:/v:ro", "busybox", "sh", "-c", "cd /v; grep -l yes *; true")
        #expect(kept.lines == ["cancelled", "cancelled-signal", "expired", "expired-signal", "killed", "removed"])
        try await host.succeed("volume", "rm", "lasting")
    }

    @Test("a snapshot that is restored cold has what was written before it")
    func snapshot() async throws {
        let host = try await TestHost.current()
        try await host.succeed("vm", "create", "--name", "author", "busybox")
        try await host.succeed("exec", "author", "sh", "-c", "echo text >/fresh")
        try await host.succeed("snapshot", "create", "author", "fresh")
        try await host.succeed("snapshot", "restore", "fresh", "--as", "reader", "--cold")
        #expect(try await host.succeed("exec", "reader", "cat", "/fresh").text == "text\n")
        try await host.succeed("rm", "-f", "author", "reader")
        try await host.succeed("snapshot", "rm", "fresh")
    }

    @Test("run forwards SIGHUP to its command")
    func hangup() async throws {
        let host = try await TestHost.current()
        let (log, script) = ("\(host.folder)/hangup.log", "trap 'exit 42' HUP; echo up; while :; do sleep 1; done")
        // The test runner may have inherited an ignored SIGHUP.
        let client = try Child(
            [
                "/usr/bin/env", "--default-signal=HUP", host.programs.covey, "run", "--rm", "busybox", "sh", "-c",
                script,
            ],
            environment: ["COVEY_HOST": host.socket], log: log)
        defer { try? client.send(SIGKILL) }
        try await eventually("the command runs", within: .seconds(180)) { try readText(log).contains("up\n") }
        try client.send(SIGHUP)
        #expect(try await client.end(within: .seconds(90)) == .exited(42))
    }
}
