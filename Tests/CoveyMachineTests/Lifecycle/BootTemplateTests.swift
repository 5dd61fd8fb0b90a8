import CoveyModel
import CoveySystem
import Testing

@Suite("Boot templates", .tags(.machine), .serialized, .host("machine:\n  boot-templates: 2\n"))
struct BootTemplateTests {
    private static let builder = "vm-00000000-0000-0000-0000-000000000000-0"

    private func seconds() -> Int { Int(wallClockTime().milliseconds / 1000) }

    /// Creates a VM, and returns whether it started from a template.
    @discardableResult
    private func create(_ host: TestHost, _ name: String, _ options: String...) async throws -> Bool {
        let outcome = try await host.run(["vm", "create", "--name", name] + options + ["busybox"])
        try #require(outcome.code == 0, "\(outcome)")
        let tenant = Array(options.drop { $0 != "--tenant" }.prefix(2))
        return try await host.run(["vm", "timeline", name] + tenant).text.contains("template")
    }

    private func built(_ host: TestHost) throws -> Int {
        try readText(host.log).ranges(of: "boot template built").count
    }

    private func files(_ host: TestHost) throws -> [String] {
        let directory = "\(host.root)/vms/.boot-templates"
        return fileExists(directory) ? try listFolder(directory).map { "\(directory)/\($0)" } : []
    }

    /// Does what misses, and waits for the template that this asks for.
    private func miss(_ host: TestHost, _ start: () async throws -> Bool) async throws {
        let before = try built(host)
        #expect(try await !start())
        try await eventually("a template is built", within: .seconds(120)) { try built(host) > before }
    }

    @Test("VMs from one template share no random numbers, ids or keys, and have their own disk and the right time")
    func distinct() async throws {
        let host = try await TestHost.current()
        try await eventually("the default template is built unasked", within: .seconds(180)) { try built(host) == 1 }
        let script =
            "cat /proc/sys/kernel/random/boot_id; od -An -N16 -tx1 /dev/urandom; hostname; date +%s; "
            + "grep -c . /sys/block/vda/size; df -m / | awk 'NR == 2 { print $2 }'; ls /mine; touch /mine"
        var seen: [Set<String>] = Array(repeating: [], count: 4)
        let count = Soak.count(4, soak: 20)
        for number in 1...count {
            let (name, size) = ("v\(number)", number % 2 + 1)
            #expect(try await create(host, name, "--disk", "\(size)G"))
            let before = seconds()
            let lines = try await host.succeed("exec", name, "sh", "-c", script).lines
            try #require(lines.count == 6, "\(lines)")
            let key = try await host.succeed("vm", "inspect", name).lines.first { $0.contains("sshHostKey") }
            for (index, value) in (lines.prefix(3) + [try #require(key)]).enumerated() { seen[index].insert(value) }
            #expect((before - 1...seconds() + 1).contains(try #require(Int(lines[3]))))
            #expect((size * 900...size * 1024).contains(try #require(Int(lines[5]))))
            try await host.succeed("vm", "rm", "-f", name)
        }
        #expect(seen.map(\.count) == [count, count, count, count])
    }

    @Test("such a VM keeps the seed off its console, and can be forked, snapshotted and suspended")
    func copies() async throws {
        let host = try await TestHost.current()
        #expect(try await create(host, "source"))
        #expect(try await host.succeed("logs", "--console", "source").text.firstMatch(of: /[0-9a-f]{32}/) == nil)
        try await host.succeed("exec", "source", "sh", "-c", "echo kept > /run/mark")
        try await host.succeed("fork", "source", "--name", "forked")
        try await host.succeed("snapshot", "create", "source", "saved")
        try await host.succeed("snapshot", "restore", "saved", "--as", "restored")
        try await host.succeed("vm", "suspend", "source")
        try await host.succeed("vm", "resume", "source")
        for name in ["source", "forked", "restored"] {
            #expect(try await host.succeed("exec", name, "cat", "/run/mark").text == "kept\n")
        }
        try await host.succeed("vm", "rm", "-f", "source", "forked", "restored")
        try await host.succeed("snapshot", "rm", "saved")
    }

    @Test("VMs share the template's memory, can fill their own, and return freed pages once it is their own")
    func sharing() async throws {
        let host = try await TestHost.current()
        func template(of name: String) async throws -> Substring? {
            try await host.succeed("vm", "stats", name, "-o", "json").text.firstMatch(of: /"template": "(.+)"/)?.1
        }
        for name in ["full", "idle"] { #expect(try await create(host, name)) }
        let shared = try #require(try await template(of: "full"))
        #expect(try await template(of: "idle") == shared)
        let fill = "mkdir /f && mount -t tmpfs -o size=100% f /f && dd if=/dev/zero of=/f/all bs=1M count=140"
        try await host.succeed("exec", "full", "sh", "-c", fill, limit: .seconds(180))

        let reports = "ls -d /sys/bus/virtio/drivers/virtio_balloon/virtio*"
        #expect(try await host.guest("idle", "modprobe virtio_balloon; \(reports)").code != 0)
        try await host.succeed("vm", "suspend", "idle")
        try await host.succeed("vm", "resume", "idle")
        #expect(try await template(of: "idle") == nil)
        try await eventually("it reports free pages") { try await host.guest("idle", reports).code == 0 }
        try await host.succeed("vm", "rm", "-f", "full", "idle")
    }

    @Test("volumes have the names of a cold boot, and survive a suspend, a detach and an attach")
    func volumes() async throws {
        let host = try await TestHost.current()
        for name in ["a", "b", "c"] { try await host.succeed("volume", "create", name, "--size", "64M") }
        #expect(try await create(host, "db", "--volume", "a:/a", "--volume", "b:/b", "--volume", "c:/c:ro"))
        let names = "grep ' /[abc] ' /proc/mounts | cut -c 1-19 | sort; ls /dev/disk/by-id"
        let plugged = try await host.guest("db", names).text
        #expect(plugged.hasPrefix("/dev/vdc /a ext4 rw\n/dev/vdd /b ext4 rw\n/dev/vde /c ext4 ro\n"))
        try await host.succeed("exec", "db", "sh", "-c", "echo one > /a/f; echo two > /b/f")
        try await host.succeed("vm", "suspend", "db")
        try await host.succeed("vm", "resume", "db")
        try await host.succeed("volume", "detach", "c", "db")
        try await host.succeed("volume", "attach", "c", "db:/c:ro")
        try await host.succeed("vm", "restart", "db")
        #expect(try await host.guest("db", "cat /a/f /b/f; \(names)").text == "one\ntwo\n\(plugged)")
        try await host.succeed("vm", "rm", "-f", "db")
    }

    @Test("--cold and a damaged template boot the kernel, and the template is built again")
    func cold() async throws {
        let host = try await TestHost.current()
        #expect(try await !create(host, "cold", "--cold"))
        _ = try await runScript(
            "dd if=/dev/zero of=\"$1/state\" bs=4k seek=900 count=1 conv=notrunc", try files(host)[0])
        try await miss(host) { try await create(host, "damaged") }
        #expect(try await create(host, "mended"))
        #expect(try files(host).count == 1)
        try await host.succeed("vm", "rm", "-f", "cold", "damaged", "mended")
    }

    @Test("a tenant and a shape each have their own, the least recently used goes, and system df counts them")
    func eviction() async throws {
        let host = try await TestHost.current()
        func kernelBytes() async throws -> Int {
            let text = try await host.succeed("system", "df", "-o", "json").text
            return try #require(text.firstMatch(of: /"kernels"[^}]*?"size": (\d+)/).flatMap { Int($0.1) })
        }
        let (oldest, before) = (try files(host)[0], try await kernelBytes())
        try await host.succeed("kernel", "share")
        try await host.succeed("tenant", "create", "other")
        try await miss(host) { try await create(host, "theirs", "--tenant", "other") }
        try await host.succeed("vm", "rm", "-f", "--tenant", "other", "theirs")
        #expect(try await kernelBytes() > before + (8 << 20))
        try await miss(host) { try await create(host, "larger", "--memory", "320M") }
        try await eventually("the oldest is evicted") { try files(host).count == 2 && !fileExists(oldest) }
    }

    @Test("a daemon that is killed during a build leaves only its complete templates to the next one")
    func interrupted() async throws {
        let host = try await TestHost.current()
        func isBuilding() throws -> Bool {
            let instance = try #require(try host.instance())
            return try HostProcess.all().contains { $0.groups.contains("/covey-\(instance)/\(Self.builder)") }
        }
        let complete = Set(try files(host))
        try await host.succeed("vm", "create", "--wait", "created", "--name", "third", "--memory", "192M", "busybox")
        try await eventually("the build has begun") { try isBuilding() }
        try await host.killDaemon()
        try await host.start()
        try await eventually("its guest and its files are gone") { try !isBuilding() && Set(files(host)) == complete }
        try await host.ready("third")
        #expect(try await create(host, "after-restart", "--memory", "320M"))
    }

    @Test("a VM with a share and a volume starts from a template, and boots if that is damaged")
    func shares() async throws {
        let host = try await TestHost.current()
        let (directory, others) = ("\(host.root)-share", try files(host))
        try makeFolder(directory)
        defer { try? removeTree(directory) }
        let share = "\(directory):/src:nolock"
        try await miss(host) { try await create(host, "s1", "--share", share) }
        #expect(try await create(host, "s2", "--share", share, "--volume", "a:/a"))
        try await host.succeed("exec", "s2", "cp", "/a/f", "/src/f")
        #expect(try readText("\(directory)/f") == "one\n")
        // With its old modification time, so that only the VMM notices.
        let damage = #"cd "$1" && touch -r state time && echo x | dd of=state conv=notrunc && touch -r time state"#
        _ = try await runScript(damage, try #require(try files(host).first { !others.contains($0) }))
        #expect(try await !create(host, "s3", "--share", share))
        #expect(try await host.guest("s3", "cat /src/f").text == "one\n")
        try await host.succeed("vm", "rm", "-f", "s1", "s2", "s3")
    }

}
