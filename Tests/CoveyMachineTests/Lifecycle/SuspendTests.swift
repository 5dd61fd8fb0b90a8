import CoveyModel
import CoveySystem
import Testing

@Suite("Suspended machines", .tags(.machine), .serialized, .host(templates: false))
struct SuspendTests {
    @Test(
        "a suspended machine is on disk only, and goes on where it was under a later daemon, with the time right at once"
    )
    func suspend() async throws {
        let host = try await TestHost.current()
        let count = "i=0; while :; do i=$((i+1)); echo $i $(date +%s) >> /tmp/count; sleep 0.1; done"
        try await host.succeed("run", "-d", "--name", "bed", "busybox", "--", "sh", "-c", count)
        try await host.ready("bed")
        try await host.succeed("exec", "bed", "--", "mkfifo", "/tmp/wake")
        let waiting = try await host.succeed(
            "exec", "-d", "bed", "--", "sh", "-c", "echo before; read x < /tmp/wake; echo after $x"
        ).text.split(whereSeparator: \.isWhitespace).first.map(String.init)
        let exec = "bed/\(try #require(waiting))"
        try await eventually("it waits") { try await host.succeed("logs", exec).text == "before\n" }
        let pid = try #require(try await host.inspect("bed").status.pid)
        // QEMU is saved and restored from within its jail. A coverage run wraps QEMU, and a wrapper is not jailed.
        if Programs.profileVariable == nil {
            #expect(try listFolder("/proc/\(pid)/root/etc") == ["ld.so.cache"])
            #expect(try listFolder("/proc/\(pid)/root/proc") == ["1", "self", "thread-self"])
        }
        try await host.succeed("vm", "suspend", "bed")
        let asleep = seconds()
        let seen = try await host.inspect("bed")
        #expect(seen.status.phase == "stopped" && seen.status.pid == nil && !fileExists("/proc/\(pid)"))
        #expect(try await host.succeed("ps", "-a").text.contains("suspended"))
        #expect(try await host.run(["exec", "bed", "--", "true"]).error.contains("covey vm start bed"))
        try await host.killDaemon()
        try await host.start()
        // Far longer than what a clock that is set late would show.
        try await eventually("time has passed") { seconds() > asleep + 6 }
        let awake = seconds()
        try await host.succeed("vm", "resume", "bed")
        #expect(try await host.inspect("bed").status.runGeneration == 2)
        try await host.succeed("exec", "bed", "--", "sh", "-c", "echo woken > /tmp/wake")
        let lines = try await host.succeed("exec", "bed", "--", "cat", "/tmp/count").text.split(separator: "\n")
        let marks = lines.compactMap { line -> (Int, Int)? in
            let words = line.split(separator: " ").compactMap { Int($0) }
            return words.count == 2 ? (words[0], words[1]) : nil
        }
        #expect(marks.map(\.0) == Array(1...marks.count))
        let late = marks.filter { $0.1 > asleep && $0.1 < awake }
        #expect(late.isEmpty && marks.contains { $0.1 >= awake }, "\(late)")
        try await eventually("its output") { try await host.succeed("logs", exec).text == "before\nafter woken\n" }
        try await host.succeed("vm", "rm", "-f", "bed")
    }

    @Test(
        "what was kept and is damaged is refused with the way out, and a machine with a shared folder goes on",
        .sharedHost)
    func refused() async throws {
        let host = try await TestHost.current()
        try await host.succeed("vm", "create", "--name", "hurt", "busybox")
        try await host.succeed("vm", "suspend", "hurt")
        let id = try await host.inspect("hurt").metadata.id
        let state = "\(host.root)/vms/\(id)/suspended/state"
        #expect(try FileFacts(state).size > 1 << 20)
        try writeFileAtomically(state, Array("nothing".utf8))
        let refused = try await host.run(["vm", "start", "hurt"])
        #expect(refused.code == 1 && refused.error.contains("covey vm start --cold hurt"), "\(refused)")
        try await host.succeed("vm", "start", "--cold", "hurt")
        #expect(!fileExists("\(host.root)/vms/\(id)/suspended"))
        #expect(try await host.succeed("exec", "hurt", "--", "cat", "/proc/uptime").code == 0)
        try await host.succeed("vm", "rm", "-f", "hurt")
    }

    private func seconds() -> Int { Int(wallClockTime().milliseconds / 1000) }
}
