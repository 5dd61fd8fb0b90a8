import CoveyModel
import CoveySystem
import Testing

@Suite("Snapshots of real machines", .tags(.machine), .serialized, .sharedHost)
struct SnapshotTests {
    /// Counts in memory and on disk, a line each tenth of a second.
    private static let count =
        "i=0; while :; do i=$((i+1)); echo $i >> /root/n; sync; echo $i > /dev/shm/n; sleep 0.1; done"

    @Test("a machine goes on, another one begins with what it was, and it is itself put back to that")
    func memory() async throws {
        let host = try await TestHost.current()
        try await host.succeed("run", "-d", "--name", "past", "busybox", "--", "sh", "-c", Self.count)
        try await host.ready("past")
        func counted(_ machine: String) async throws -> [Int] {
            let outcome = try await host.succeed(
                "exec", machine, "--", "sh", "-c", "cat /proc/sys/kernel/random/boot_id >&2; cat /root/n")
            return outcome.lines.compactMap { Int($0) }
        }
        try await eventually("it counts") { try await counted("past").count > 5 }
        let boot = try await host.bootID("past")
        let vmm = try #require(try await host.inspect("past").status.pid)
        let taken = try await host.succeed("snapshot", "create", "past", "then")
        #expect(try await host.inspect("past").status.pid == vmm)
        #expect(taken.lines == ["then"] && taken.error.contains("was paused for"), "\(taken)")
        #expect(try await host.bootID("past") == boot)
        let after = try await counted("past").count
        try await eventually("it goes on") { try await counted("past").count > after }

        try await host.succeed("snapshot", "restore", "then", "--as", "twin")
        #expect(try await host.succeed("exec", "twin", "--", "hostname").text == "twin\n")
        #expect(try await host.bootID("twin") == boot)
        try await eventually("the twin goes on too") { try await counted("twin").count > after }
        let numbers = try await counted("twin")
        #expect(numbers == Array(1...numbers.count), "its disk fits its memory")
        let clock = try await host.succeed("exec", "twin", "--", "date", "+%s").lines.first.flatMap { Int($0) }
        #expect(abs((clock ?? 0) - Int(wallClockTime().milliseconds / 1000)) <= 5)

        let busy = try await host.run(["snapshot", "restore", "then"])
        #expect(busy.code == 4 && busy.error.contains("covey vm stop past"), "\(busy)")
        try await host.succeed("exec", "past", "--", "sh", "-c", "echo ruined > /root/n; sync")
        try await host.succeed("vm", "stop", "past")
        try await host.succeed("snapshot", "restore", "then")
        #expect(try await host.bootID("past") == boot)
        let back = try await counted("past")
        #expect(back.count >= 5 && back == Array(1...back.count), "\(back.prefix(3))")

        // Machines go on without what they began with.
        try await host.succeed("snapshot", "rm", "then")
        #expect(try await host.run(["snapshot", "inspect", "then"]).code == 3)
        try await host.succeed("vm", "restart", "twin")
        #expect(try await host.succeed("exec", "twin", "--", "wc", "-l", "/root/n").code == 0)
        try await host.succeed("vm", "rm", "-f", "past", "twin")
    }

    @Test("of a stopped machine the disk is kept, which others boot from")
    func disk() async throws {
        let host = try await TestHost.current()
        try await host.succeed("vm", "create", "--name", "still", "busybox")
        try await host.succeed("exec", "still", "--", "sh", "-c", "echo kept > /root/file; sync")
        try await host.succeed("vm", "stop", "still")
        let first = try await host.succeed("snapshot", "create", "still")
        #expect(first.lines == ["still-1"])
        try await host.succeed("snapshot", "restore", "still-1", "--as", "other")
        #expect(try await host.succeed("exec", "other", "--", "cat", "/root/file").text == "kept\n")
        let listed = try await host.succeed("snapshot", "ls")
        #expect(listed.text.contains("still-1  still  ready  -"), "\(listed)")
        let refused = try await host.run(["image", "rm", "busybox"])
        #expect(refused.code == 4, "\(refused)")
        try await host.succeed("vm", "rm", "-f", "still", "other")
        try await host.succeed("snapshot", "rm", "still-1")
    }

    @Test("a machine with many snapshots stands on few layers, and it and they hold what they held")
    func layers() async throws {
        let host = try await TestHost.current()
        try await host.succeed("run", "-d", "--name", "deep", "busybox", "--", "sleep", "100000")
        try await host.ready("deep")
        let sum = "cat /root/part* | sha256sum"
        var sums: [String] = []
        for number in 1...10 {
            // Each is new, and one that was there is written over in part.
            let write =
                "dd if=/dev/urandom of=/root/part\(number) bs=64k count=\(Soak.count(3, soak: 20)) 2>/dev/null; "
                + "dd if=/dev/urandom of=/root/part1 bs=4k seek=\(number * 3) count=2 conv=notrunc 2>/dev/null; sync; "
            // Too much for a snapshot to copy, so the overlay becomes a layer. The fifth copies it, above four layers.
            let fill = number == 5 ? "" : "dd if=/dev/zero of=/root/fill bs=1M count=33 oflag=direct conv=notrunc; "
            sums.append(try await host.succeed("exec", "deep", "--", "sh", "-c", fill + write + sum).text)
            try await host.succeed("snapshot", "create", "deep", "deep-\(number)")
            if number == 6 { #expect(try await host.inspect("deep").status.diskLayers == 5) }
            if number != 5 { try await host.succeed("snapshot", "rm", "--purge", "deep-\(number)") }
        }
        try await eventually("the layers are merged", within: .seconds(120)) {
            try await host.inspect("deep").status.diskLayers.map { $0 <= 8 } ?? false
        }
        #expect(try await host.succeed("exec", "deep", "--", "sh", "-c", sum).text == sums.last)
        try await host.succeed("vm", "restart", "deep")
        #expect(try await host.succeed("exec", "deep", "--", "sh", "-c", sum).text == sums.last)
        try await host.succeed("snapshot", "restore", "deep-5", "--as", "middle")
        #expect(try await host.succeed("exec", "middle", "--", "sh", "-c", sum).text == sums[4])
        try await host.succeed("vm", "rm", "-f", "deep", "middle")
        try await host.succeed("snapshot", "rm", "deep-5")
    }

    @Test("all of a machine that runs goes into one file, and another one goes on from that when it is gone")
    func file() async throws {
        let host = try await TestHost.current()
        let file = "\(host.folder)/carried.snapshot"
        try await host.succeed("run", "-d", "--name", "carried", "busybox", "--", "sh", "-c", Self.count)
        try await host.ready("carried")
        let boot = try await host.bootID("carried")
        try await eventually("it counts") {
            try await host.run("exec", "carried", "--", "test", "-s", "/dev/shm/n").code == 0
        }
        try await host.succeed("snapshot", "create", "carried", "packed")
        try await host.succeed("snapshot", "export", "packed", file)
        #expect(try FileFacts(file).mode == 0o600)
        let refused = try await host.run("snapshot", "export", "packed", file)
        #expect(refused.code == 4 && refused.error.contains("--replace"), "\(refused)")
        try await host.succeed("vm", "rm", "-f", "carried")
        try await host.succeed("snapshot", "rm", "packed")

        let made = try await host.succeed("snapshot", "import", file, "unpacked")
        #expect(made.lines == ["unpacked"])
        try await host.succeed("snapshot", "restore", "unpacked", "--as", "arrived")
        #expect(try await host.bootID("arrived") == boot, "it goes on, and did not boot")
        func counted() async throws -> [Int] {
            try await host.succeed("exec", "arrived", "--", "cat", "/root/n").lines.compactMap { Int($0) }
        }
        let before = try await counted()
        #expect(!before.isEmpty && before == Array(1...before.count), "its disk fits its memory")
        try await eventually("it goes on counting") { try await counted().count > before.count }
        try await host.succeed("vm", "rm", "-f", "arrived")
        try await host.succeed("snapshot", "rm", "unpacked")
        try removeFile(file)
    }

    @Test("machines of a pool wait where a snapshot was taken, and one goes on for who wants it")
    func pool() async throws {
        let host = try await TestHost.current()
        try await host.succeed("run", "-d", "--name", "warm", "busybox", "--", "sleep", "100000")
        try await host.ready("warm")
        try await host.succeed("exec", "warm", "--", "sh", "-c", "echo hot > /dev/shm/cache")
        let boot = try await host.bootID("warm")
        try await host.succeed("snapshot", "create", "warm", "heat")
        try await host.succeed("vm", "rm", "-f", "warm")
        try await host.succeed("pool", "create", "ci", "--from", "heat", "--size", "1")
        try await eventually("one waits", within: .seconds(60)) {
            try await host.succeed("pool", "ls").text.contains("1/1")
        }
        let ran = try await host.run([
            "run", "--rm", "--pool", "ci", "--name", "job", "--", "sh", "-c",
            "hostname; cat /dev/shm/cache /proc/sys/kernel/random/boot_id; exit 7",
        ])
        #expect(ran.code == 7 && ran.text == "job\nhot\n\(boot)", "\(ran)")
        #expect(try await host.isGone("job"))
        let refused = try await host.run(["snapshot", "rm", "heat"])
        #expect(refused.code == 4 && refused.error.contains("covey pool rm ci"), "\(refused)")
        try await eventually("another one waits", within: .seconds(60)) {
            try await host.succeed("ps").text.contains("paused")
        }
        let options = ["--label", "job=7", "-e", "TOKEN=a b", "--ttl", "1h", "--egress", "closed"]
        #expect(try await host.run(["run", "-d", "--pool", "ci", "--name", "next"] + options).code == 0)
        #expect(try await host.succeed("exec", "next", "sh", "-c", "hostname; echo $TOKEN").text == "next\na b\n")
        let claimed = try await host.succeed("vm", "inspect", "next", "-o", "json").text
        for part in [#""job": "7""#, #""expiresAt""#, #""egress": "closed""#] { #expect(claimed.contains(part)) }
        try await host.succeed("vm", "rm", "-f", "next")
        #expect(try await host.run(["run", "--pool", "ci", "--cpus", "2"]).code == 2)
        try await host.succeed("pool", "rm", "ci")
        try await host.succeed("snapshot", "rm", "heat")
        try await eventually("none waits") { try await host.succeed("vm", "ls", "-q").text.isEmpty }
    }
}
