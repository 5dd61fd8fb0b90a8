import CoveyModel
import CoveySystem
import Glibc
import Testing

/// `COVEY_PREVIOUS` names the directory of the latest release's programs, which `./test --soak upgrade` builds.
@Suite("An upgrade in place takes over what the latest release has started and stored", .tags(.machine), .serialized)
struct LongUpgradeTests {
    @Test("machines, sessions and records go on; a restarted machine has the new agent")
    func upgrade() async throws {
        let previous = try #require(
            getenv("COVEY_PREVIOUS").map { String(cString: $0) }, "COVEY_PREVIOUS names no folder of programs")
        let lib = "/tmp/cvy-m-lib-\(getpid())"
        try await Programs.install(from: previous, into: lib)
        defer { try? removeTree(lib) }
        let host = try await TestHost(programs: lib, networking: true)
        do { try await body(host, lib) } catch {
            let log = (try? host.logTail()) ?? "no log"
            Issue.record("\(error)\n\(log)")
        }
        for problem in await host.end() { Issue.record("\(problem)") }
    }

    private func body(_ host: TestHost, _ lib: String) async throws {
        try await host.start()
        try await host.importKernel()
        try await host.succeed("volume", "create", "data", "--size", "64M")
        try await host.succeed("secret", "create", "password", input: Array("first".utf8))
        try await host.succeed(
            "vm", "create", "--name", "old", "--label", "tier=web", "--volume", "data:/data", "--restart", "always",
            "--secret", "PASSWORD=password", "busybox")
        try await host.succeed("vm", "create", "--name", "still", "--no-start", "busybox")
        let stack = "\(host.folder)/stack.yaml"
        let text = "stack: s\nmachines:\n  source: { image: busybox, memory: 192M, env: { A: b }, restart: always }\n"
        try writeFileAtomically(stack, Array(text.utf8))
        try await host.succeed("apply", "-f", stack)
        try await host.succeed("exec", "source", "--", "sh", "-c", "echo memory > /dev/shm/mark; echo disk > /mark")
        try await host.succeed("snapshot", "create", "source", "warm")
        try await host.succeed("pool", "create", "ci", "--from", "warm", "--size", "1")
        try await waitForPool(host)
        try await host.succeed("vm", "create", "--name", "asleep", "busybox")
        let asleep = try await host.bootID("asleep")
        try await host.succeed("vm", "suspend", "asleep")
        let worker = try await startTask(host)
        try await host.succeed("image", "tag", "busybox", "box")
        _ = try await docker(host, "run -d --name app -m 192m -v own:/d box sleep 900")
        _ = try await docker(host, "run -d --name sidecar -v own:/d box sleep 900")
        let container = try await host.bootID("app")
        let script = "i=0; while [ $i -lt 600 ]; do echo line $i; i=$((i+1)); usleep 50000; done; exit 6"
        let exec = try #require(try await host.succeed("exec", "-d", "old", "--", "sh", "-c", script).lines.first)
        let before = try await host.inspect("old")
        let boot = try await host.bootID("old")
        let agent = try await agentVersion(host)
        #expect(agent != CoveyVersion.current, "raise the version after a release")

        let beside = try await Programs.shared().folder
        // The daemon prefers this file, and installed programs have none to replace it with.
        try removeFile("\(lib)/covey-guest.stripped")
        try await Programs.install(from: beside, into: lib)
        // As a package does it: the guard becomes the new program with its machines, the daemon is replaced.
        let guards = try host.guards()
        #expect(guards.count == 1)
        for pid in guards { try #require(kill(pid, SIGHUP) == 0) }
        try await host.stopDaemon()
        try await host.start()

        let after = try await host.inspect("old")
        #expect(after.status.pid == before.status.pid)
        #expect(after.status.runGeneration == before.status.runGeneration)
        #expect(try host.guards() == guards)
        #expect(try await host.bootID("old") == boot)
        #expect(try await agentVersion(host) == agent)
        try await finishTask(host, in: worker)
        #expect(try await host.bootID("app") == container)
        _ = try await docker(host, "exec app touch /d/kept")
        #expect(try await docker(host, "inspect -f {{.HostConfig.Memory}} app") == ["\(192 << 20)"])
        _ = try await docker(host, "rm -f app")
        // The new daemon has adopted the shared VM, which outlives its first container.
        #expect(try await docker(host, "exec sidecar ls /d/kept") == ["/d/kept"])
        _ = try await docker(host, "rm -f sidecar")
        #expect(try await docker(host, "run --rm -v own:/d box ls /d/kept") == ["/d/kept"])
        let logs = try await host.succeed("logs", "-f", "old/\(exec)")
        #expect(logs.lines == (0..<600).map { "line \($0)" }, "\(logs.lines.count) lines")
        #expect(try await host.succeed("vm", "ls", "-l", "tier=web", "-q").lines == ["old"])
        try await host.succeed("exec", "old", "--", "sh", "-c", "echo kept > /data/file && sync")
        try await host.succeed("vm", "restart", "old")
        _ = try await host.ready("old", generation: before.status.runGeneration + 1)
        #expect(try await host.bootID("old") != boot)
        #expect(try await agentVersion(host) == CoveyVersion.current)
        #expect(try await host.succeed("exec", "old", "--", "cat", "/data/file").text == "kept\n")
        #expect(try await host.guest("old", "echo $PASSWORD").lines == ["first"])
        try await host.succeed("vm", "start", "still")
        try await host.succeed("vm", "rm", "-f", "still")
        try await host.succeed("vm", "resume", "asleep")
        #expect(try await host.bootID("asleep") == asleep)

        #expect(try await host.succeed("apply", "-f", stack).lines.last?.hasPrefix("keep") == true)
        try await host.succeed("fork", "source", "--name", "forked")
        try await host.succeed("snapshot", "create", "source", "saved")
        try await host.succeed("snapshot", "restore", "saved", "--as", "restored")
        for name in ["source", "forked", "restored"] {
            #expect(try await host.guest(name, "hostname; cat /dev/shm/mark /mark").lines == [name, "memory", "disk"])
        }
        try await host.succeed("vm", "rm", "-f", "restored")
        try await host.succeed("snapshot", "rm", "saved")
        try await claimFromPool(host)
        try await host.succeed("audit", "verify")
    }

    private func docker(_ host: TestHost, _ line: String) async throws -> [String] {
        let environment = ["DOCKER_HOST=unix://\(host.root)/covey-docker.sock", "DOCKER_CONFIG=\(host.folder)"]
        let words = try await [DockerClients.prefix() + "/bin/docker"] + line.split(separator: " ").map(String.init)
        let outcome = try await runProgram("env", environment + words, limit: .seconds(180))
        try #require(outcome.code == 0, "docker \(line): \(outcome.error)")
        return outcome.lines
    }

    private func agentVersion(_ host: TestHost) async throws -> String? {
        let printed = try await host.succeed("vm", "inspect", "old", "-o", "json")
        return try Released.json(printed.bytes)["status"]?["agentVersion"]?.text
    }

    /// Starts a task that runs until `/finish` exists. Returns its VM.
    private func startTask(_ host: TestHost) async throws -> String {
        let script = "echo before; until [ -e /finish ]; do sleep 1; done; echo after"
        try await host.succeed("task", "run", "-d", "--name", "job", "busybox", "sh", "-c", script)
        try await eventually("the task's command runs", within: .seconds(90)) {
            try await host.run("task", "logs", "job").lines == ["before"]
        }
        let printed = try await host.succeed("task", "inspect", "job", "-o", "json")
        let machine = try Released.json(printed.bytes)["status"]?["attempts"]?.elements?.first?["machine"]?.text
        return try #require(machine)
    }

    private func finishTask(_ host: TestHost, in machine: String) async throws {
        // Detached, because the VM is deleted as soon as the task exits.
        try await host.succeed("exec", "-d", machine, "--", "sh", "-c", "sleep 1; touch /finish")
        try await host.succeed("task", "wait", "job")
        #expect(try await host.succeed("task", "logs", "job").lines == ["before", "after"])
    }

    private func waitForPool(_ host: TestHost) async throws {
        try await eventually("the pool is full", within: .seconds(90)) {
            try await host.succeed("pool", "ls").text.contains("1/1")
        }
    }

    /// The previous daemon restored the first VM, and this one the second. Both run the previous agent.
    private func claimFromPool(_ host: TestHost) async throws {
        for name in ["first", "second"] {
            try await waitForPool(host)
            let claimed = try await host.succeed(
                "run", "--rm", "--pool", "ci", "--name", name, "--env", "JOB=\(name)", "--", "sh", "-c",
                "hostname; echo $JOB; cat /dev/shm/mark")
            #expect(claimed.lines == [name, name, "memory"])
        }
        try await host.succeed("pool", "rm", "ci")
        try await host.succeed("snapshot", "rm", "warm")
    }
}
