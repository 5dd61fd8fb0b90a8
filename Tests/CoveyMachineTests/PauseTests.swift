import CoveyModel
import CoveySystem
import Testing

@Suite("Pauses and health", .tags(.machine), .serialized, .host)
struct PauseTests {
    @Test("a paused machine stands still over a daemon's death, refuses what it could not answer, and goes on")
    func pause() async throws {
        let host = try await TestHost.current()
        let script = "i=0; while :; do i=$((i+1)); echo $i > /tmp/count; sleep 0.1; done"
        try await host.succeed("run", "-d", "--name", "still", "busybox", "--", "sh", "-c", script)
        try await host.ready("still")
        let file = "cat /tmp/count; cat /proc/uptime; date +%s"
        func seen() async throws -> [Double] {
            let text = try await host.succeed("exec", "still", "--", "sh", "-c", file).text
            return text.split(whereSeparator: \.isWhitespace).compactMap { Double($0) }
        }
        let before = try await seen()
        try await host.succeed("vm", "pause", "still")
        #expect(try await host.inspect("still").status.phase == "paused")
        #expect(try await host.succeed("ps").text.contains("paused"))
        try await host.killDaemon()
        try await host.start()
        #expect(try await host.phase("still", "paused").status.runGeneration == 1)
        let begin = ContinuousClock.now
        for words in [
            ["exec", "still", "--", "true"], ["cp", "still:/etc/hosts", "-"], ["ssh", "still", "--", "true"],
        ] {
            // One that waited for the guest would take a minute.
            let refused = try await host.run(words, limit: .seconds(30))
            #expect(refused.code != 0 && refused.error.contains("hint: resume it: covey vm resume still"), "\(refused)")
        }
        // Far longer than what a machine that goes would count meanwhile.
        try await eventually("time has passed") { begin.duration(to: .now) > .seconds(8) }
        try await host.succeed("vm", "resume", "still")
        let after = try await seen()
        #expect(after[0] - before[0] < 60 && after[1] - before[1] < 8, "\(before) \(after)")
        let now = try await host.succeed("exec", "still", "--", "date", "+%s").text
        let clock = try #require(Double(now.split(whereSeparator: \.isWhitespace).first ?? ""))
        #expect(abs(clock * 1000 - Double(wallClockTime().milliseconds)) < 5000)
        #expect(try await host.inspect("still").status.phase == "running")
        try await host.succeed("vm", "rm", "-f", "still")
    }

    @Test("a machine that is not well is started again, and is well then")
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
