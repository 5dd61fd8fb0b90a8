import CoveySystem
import Testing

@Suite("A machine from one command", .tags(.machine), .sharedHost)
struct RunTests {
    @Test("output, standard error and exit code of the program are passed on")
    func output() async throws {
        let host = try await TestHost.current()
        let outcome = try await host.run(
            "run", "--rm", "busybox", "--", "sh", "-c", "echo out; echo err >&2; exit 3")
        #expect(outcome.code == 3)
        #expect(outcome.text == "out\n")
        #expect(outcome.error == "err\n")
    }

    @Test("a program that is not there gives 127, one that cannot be executed 126")
    func notExecutable() async throws {
        let host = try await TestHost.current()
        let missing = try await host.run("run", "--rm", "busybox", "--", "nosuch")
        #expect(missing.code == 127 && missing.error.contains("nosuch"), "\(missing)")
        let plain = try await host.run("run", "--rm", "busybox", "--", "/etc/passwd")
        #expect(plain.code == 126 && plain.error.contains("/etc/passwd"), "\(plain)")
    }

    @Test("standard input goes to the program, and its end too")
    func input() async throws {
        let host = try await TestHost.current()
        let sent = (0..<(1 << 20)).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ $0 >> 8) }
        let outcome = try await host.run("run", "--rm", "-i", "busybox", "--", "cat", input: sent)
        #expect(outcome.code == 0, "\(outcome.error)")
        // Not compared in the expectation itself: finding the difference of a megabyte takes it hours.
        let isSame = outcome.bytes == sent
        #expect(isSame, "\(outcome.bytes.count) bytes came back")
    }

    @Test("with -d the machine goes on, logs -f follow its program to the end, and --rm leaves nothing")
    func detached() async throws {
        let host = try await TestHost.current()
        let script = """
            echo line 1; until [ -e /tmp/go ]; do sleep 0.1; done
            for i in 2 3 4; do echo line $i; sleep 1; done; echo end >&2; exit 4
            """
        let name = try await host.succeed(
            "run", "-d", "--rm", "--name", "detached", "busybox", "--", "sh", "-c", script)
        #expect(name.text == "detached\n")
        let machine = try await host.ready("detached")
        #expect(try host.machineProcesses(machine.id).count == 1)
        let (text, error) = ("\(host.folder)/detached", "\(host.folder)/detached-error")
        async let logs = runProgram(
            "sh", ["-c", "exec \(host.programs.covey) logs -f detached >\(text) 2>\(error)"],
            environment: ["COVEY_HOST": host.socket])
        try await eventually("its output is followed") { try fileExists(text) && readText(text) == "line 1\n" }
        // The machine's end may come before the answer.
        _ = try await host.run("exec", "detached", "--", "touch", "/tmp/go")
        #expect(try await logs.code == 0)
        #expect(try readText(text) == "line 1\nline 2\nline 3\nline 4\n")
        #expect(try readText(error) == "end\n")
        try await host.succeed("vm", "wait", "detached", "--for", "deleted")
        #expect(try await host.isGone("detached"))
        #expect(!fileExists("\(host.root)/vms/\(machine.id)"))
        #expect(try host.machineProcesses(machine.id).isEmpty)
    }

    @Test("the exit code of a machine's program is kept, and its output too")
    func kept() async throws {
        let host = try await TestHost.current()
        let outcome = try await host.run(
            "run", "--name", "kept", "-l", "job=kept", "busybox", "sh", "-c", "echo hi; exit 7")
        #expect(outcome.code == 7)
        let machine = try await host.inspect("kept")
        #expect(machine.status.phase == "stopped")
        #expect(machine.status.exitCode == 7)
        #expect(machine.status.lastEnd == "programExited")
        #expect(machine.status.pid == nil)
        #expect(try await host.succeed("logs", "kept").text == "hi\n")
        #expect(try await host.run("vm", "prune", "-l", "job=kept").code == 2)
        #expect(try await host.succeed("vm", "prune", "-f", "-l", "job=kept").text == "kept\n")
        #expect(try await host.isGone("kept"))
    }

    @Test("a script written for Docker works line by line, and a closed pipe ends exec silently")
    func dockerScript() async throws {
        let host = try await TestHost.current()
        let script = """
            covey() { \(host.programs.covey) --tenant default "$@"; }
            echo A=1 | covey run -dit --rm --name habit --env-file /dev/stdin busybox
            covey exec -e B -w /bin habit sh -c 'echo $A $B $PWD'
            { covey exec habit yes || echo $? >&2; } | head -1
            covey stop -q -t 1 habit
            covey inspect habit 2>/dev/null || echo $?
            """
        let outcome = try await runProgram("sh", ["-ec", script], environment: ["COVEY_HOST": host.socket, "B": "2"])
        #expect(outcome.lines == ["habit", "1 2 /bin", "y", "habit", "3"] && outcome.error == "141\n", "\(outcome)")
    }

    @Test("output that does not fit on the disk fails the command")
    func fullOutput() async throws {
        let host = try await TestHost.current()
        let outcome = try await runProgram(
            "sh", ["-c", "\(host.programs.covey) ps >/dev/full"], environment: ["COVEY_HOST": host.socket])
        #expect(outcome.code == 7 && outcome.error.hasPrefix("error: cannot write the output"), "\(outcome)")
    }

    @Test("the time line names each stage of the start, and the sum is not more than the whole")
    func timeline() async throws {
        let host = try await TestHost.current()
        let begin = ContinuousClock.now
        try await host.succeed("vm", "create", "--cold", "--name", "timed", "busybox")
        let whole = begin.duration(to: .now)
        let stages = try await host.inspect("timed").status.timeline
        #expect(stages.map(\.stage) == ["image", "disk", "network", "vmm", "kernel", "agent", "ready"])
        #expect(stages.allSatisfy { $0.milliseconds >= 0 })
        for stage in stages where ["vmm", "kernel", "agent"].contains(stage.stage) { #expect(stage.milliseconds > 0) }
        #expect(.milliseconds(stages.reduce(0) { $0 + $1.milliseconds }) <= whole)
        let drawn = try await host.succeed("vm", "timeline", "timed").text
        for stage in stages { #expect(drawn.contains(stage.stage)) }
    }

    @Test("environment, CPUs, memory and kernel arguments are those that were asked for")
    func options() async throws {
        let host = try await TestHost.current()
        let outcome = try await host.succeed(
            "run", "--rm", "--cold", "--env", "GREETING=hello you", "--cpus", "2", "--memory", "128M", "--name",
            "sized",
            "busybox", "--", "sh", "-c",
            "echo $GREETING; nproc; hostname; grep -o norandmaps /proc/cmdline; awk '/MemTotal/ { print $2 }' /proc/meminfo"
        )
        let lines = outcome.lines
        #expect(lines.prefix(4) == ["hello you", "2", "sized", "norandmaps"], "\(outcome)")
        #expect((80_000..<131_073).contains(Int(lines.last ?? "") ?? 0), "\(outcome)")
    }
}
