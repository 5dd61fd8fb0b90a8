import CoveyModel
import CoveySystem
import Testing

@Suite("Pauses and health", .tags(.machine), .serialized, .host(templates: false))
struct PauseTests {
    @Test("a paused machine stands still over a daemon's death, refuses what it could not answer, and goes on")
    func pause() async throws {
        let host = try await TestHost.current()
        try await host.succeed("vm", "create", "--name", "still", "busybox")
        func number(_ script: String) async throws -> Double {
            let text = try await host.succeed("exec", "still", "--", "sh", "-c", script).text
            return try #require(Double(text.prefix { !$0.isWhitespace }))
        }
        let start = ContinuousClock.now
        let before = try await number("cat /proc/uptime")
        try await host.succeed("vm", "pause", "still")
        let begin = ContinuousClock.now
        #expect(try await host.inspect("still").status.phase == "paused")
        #expect(try await host.succeed("ps").text.contains("paused"))
        try await host.killDaemon()
        try await host.start()
        #expect(try await host.phase("still", "paused").status.runGeneration == 1)
        for words in [
            ["exec", "still", "--", "true"], ["cp", "still:/etc/hosts", "-"], ["ssh", "still", "--", "true"],
        ] {
            // One that waited for the guest would take a minute.
            let refused = try await host.run(words, limit: .seconds(30))
            #expect(refused.code != 0 && refused.error.contains("hint: resume it: covey vm resume still"), "\(refused)")
        }
        try await eventually("the pause is long enough to show") { begin.duration(to: .now) > .seconds(8) }
        let (paused, resumedAt) = (begin.duration(to: .now), wallClockTime())
        try await host.succeed("vm", "resume", "still")
        // However slow the host is, the guest cannot have run for longer than it was not paused.
        let uptime = try await number("cat /proc/uptime") - before
        #expect(.seconds(uptime) < start.duration(to: .now) - paused / 2)
        let clock = try await number("date +%s") * 1000
        #expect(clock > Double(resumedAt.milliseconds) - 5000 && clock < Double(wallClockTime().milliseconds) + 5000)
        #expect(try await host.inspect("still").status.phase == "running")
        try await host.succeed("vm", "rm", "-f", "still")
    }

    @Test("a machine that is not well is started again, and is well then", .sharedHost)
    func unhealthy() async throws {
        let host = try await TestHost.current()
        try await host.succeed(
            "vm", "create", "--name", "ill", "--health", "exec:test ! -e /dev/shm/ill || { echo so ill; false; }",
            "--health-period", "500ms", "--health-failures", "2", "--health-action", "restart", "busybox")
        try await eventually("it is well") { try await host.succeed("ps").text.contains("running (healthy)") }
        try await host.succeed("exec", "ill", "--", "touch", "/dev/shm/ill")
        // /dev/shm is empty after a restart.
        let machine = try await host.ready("ill", generation: 2)
        #expect(machine.status.restarts == 1)
        let events = try await host.succeed("events", "--vm", "ill", "-o", "json").text
        #expect(events.contains("so ill") && events.contains("unhealthy"))
        try await host.succeed("vm", "rm", "-f", "ill")
    }
}
