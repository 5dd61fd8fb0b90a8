import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("A full disk", .tags(.machine))
struct FullDiskTests {
    /// Each deleting verb with its arguments, in an order in which they succeed.
    private static let deletions: KeyValuePairs<String, [String]> = [
        "rm": ["-f", "chatty"], "pool rm": ["warm"], "snapshot rm": ["--purge", "saved"], "task rm": ["done"],
        "stack rm": ["app", "--volumes", "--purge"], "vm rm": ["-f", "writer"], "vm prune": ["--force"],
        "volume rm": ["--purge", "data"],
        "image rm": ["copy"],
        "image prune": ["--force"], "network rm": ["lan"], "token rm": ["key"], "role rm": ["few"],
        "tenant rm": ["team"],
        "secret rm": ["api"], "service rm": ["shop"], "kernel rm": [],
    ]
    /// Deleting verbs that free nothing on a single host's disk.
    private static let elsewhere = ["cluster token rm", "node rm", "context rm", "backup rm", "backup store rm"]

    @Test("every deleting verb is tried on a full disk")
    func table() throws {
        let headings = try readText("\(Programs.checkout)/docs/reference/cli.md").split(separator: "\n")
        let verbs = headings.compactMap { $0.wholeMatch(of: /#+ covey ((?:.+ )?(?:rm|prune))/).map { String($0.1) } }
        #expect(Set(verbs) == Set(Self.deletions.map(\.key) + Self.elsewhere))
    }

    @Test("VMs name it and lose nothing, the daemon starts on it, deletions work, and freed space returns")
    func fullDisk() async throws {
        try await TestHost.with(start: false, templates: false) { host in
            let mounted = try await runProgram("mount", ["-t", "tmpfs", "-o", "size=900m", "covey-test", host.root])
            guard mounted.code == 0 else { throw CoveyError(.failure, "no tmpfs: \(mounted)") }
            try await host.start()
            try await host.importKernel()
            try await populate(host)
            try await stall(host)
            try await stopWithoutSpace(host)
            try await returnSpace(host)

            try await fill(host)
            try await host.killDaemon()
            try await fill(host)
            try await host.start()
            let kernels = try await host.run("kernel", "ls", "-q").lines
            for (verb, arguments) in Self.deletions {
                try await fill(host)
                let words = verb.split(separator: " ").map(String.init) + (verb == "kernel rm" ? kernels : arguments)
                let outcome = try await host.run(words)
                #expect(outcome.code == 0, "\(verb): \(outcome)")
            }
            #expect(try host.leftOfMachines().isEmpty)
            try removeTree(filler(host))
            try await eventually("the reserve is back") {
                try FileFacts("\(host.root)/state/reserve").allocated == 32 << 20
            }
        }
    }

    private func populate(_ host: TestHost) async throws {
        try await runScript(#"mkdir -p "$1/bin" && cp /bin/busybox "$1/bin/sh""#, "\(host.folder)/tree")
        let commands = [
            "network create lan", "volume create data --size 128M", "tenant create team",
            "role create few --allow vm:read", "token create key --role viewer",
            "vm create --name writer --volume data:/data busybox", "vm create --name chatty busybox",
            "snapshot create chatty saved", "pool create warm --from saved --size 1",
            "task run --name done --snapshot saved -- true", "vm create --name stopped --no-start busybox",
            "image register copy \(host.folder)/tree --init none --cmd /bin/sh",
            "service create --name shop --replicas 0 busybox", "volume create parts --size 16M --label covey.stack=app",
            "vm create --name member --no-start --label covey.stack=app --volume parts:/parts busybox",
        ]
        for command in commands {
            let outcome = try await host.run(command.split(separator: " ").map(String.init), limit: .seconds(180))
            try #require(outcome.code == 0, "\(command): \(outcome)")
        }
        try await host.succeed("secret", "create", "api", input: [65])
        // Its output takes whatever space becomes free.
        try await host.succeed("exec", "-d", "chatty", "--", "sh", "-c", "while :; do seq 2000; sleep 1; done")
    }

    private func stall(_ host: TestHost) async throws {
        let boot = try await host.bootID("writer")
        let script = "yes | head -c 40000000 >/data/big; sync; touch /tmp/done"
        let size = try freeSpace(in: host.root).bytes - (24 << 20)
        try await runScript(#"fallocate -l "$2" "$1""#, filler(host), "\(size)")
        try await host.succeed("exec", "-d", "writer", "--", "sh", "-c", script)
        try await eventually("the writer is stalled", within: .seconds(120)) {
            try await host.succeed("vm", "explain", "writer").text.contains("DiskFull is true: WritesWaiting")
        }
        #expect(try await !host.inspect("writer").isReady)
        #expect(try await host.succeed("events").text.contains("the host's disk is full"))
        for (command, code) in [("vm create busybox", 7), ("run --rm busybox true", 125), ("exec writer true", 125)] {
            let refused = try await host.run(command.split(separator: " ").map(String.init))
            #expect(
                refused.code == code && refused.isClearError && refused.error.contains("disk is full"), "\(refused)")
        }

        try removeTree(filler(host))
        try await host.ready("writer")
        try await eventually("it has written all", within: .seconds(120)) {
            try await host.guest("writer", "test -e /tmp/done").code == 0
        }
        #expect(
            try await host.guest("writer", "wc -c </data/big; dmesg | grep -c 'I/O error'").lines == ["40000000", "0"])
        #expect(try await host.bootID("writer") == boot)
    }

    private func stopWithoutSpace(_ host: TestHost) async throws {
        try await host.succeed("exec", "writer", "--", "sh", "-c", "echo 600000 >/proc/sys/vm/dirty_expire_centisecs")
        try await fill(host)
        try await host.succeed("exec", "writer", "--", "sh", "-c", "yes | head -c 4000000 >/data/unflushed")
        let refused = try await host.run(["stop", "-t", "2s", "writer"])
        #expect(refused.code == 7 && refused.error.contains("stops by itself"), "\(refused)")

        try removeTree(filler(host))
        try await eventually("it has stopped", within: .seconds(120)) {
            try await host.inspect("writer").status.phase == "stopped"
        }
        try await host.succeed("start", "writer")
        #expect(try await host.guest("writer", "wc -c </data/unflushed").lines == ["4000000"])
    }

    private func returnSpace(_ host: TestHost) async throws {
        try await host.succeed(
            "exec", "writer", "--", "dd", "if=/dev/zero", "of=/big", "bs=1M", "count=30", "conv=fsync")
        let before = try freeSpace(in: host.root).bytes
        try await host.succeed("exec", "writer", "--", "sh", "-c", "rm /big /data/big; sync")
        try await eventually("the root disk and the volume have shrunk") {
            try freeSpace(in: host.root).bytes > before + (55 << 20)
        }
    }

    private func filler(_ host: TestHost) -> String { "\(host.root)/filler" }

    /// Takes the last free block.
    private func fill(_ host: TestHost) async throws {
        try await runScript(#"cat /dev/zero >>"$1" 2>/dev/null || true"#, filler(host))
    }
}
