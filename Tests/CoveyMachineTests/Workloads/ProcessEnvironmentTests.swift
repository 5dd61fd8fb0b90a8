import Testing

@Suite("The environment of a VM's processes", .tags(.machine), .serialized, .sharedHost)
struct ProcessEnvironmentTests {
    /// The suite's host, with an image `app` that runs as user 1000 in a directory that it lacks.
    private func prepared() async throws -> TestHost {
        let host = try await TestHost.current()
        if try await host.run("image", "inspect", "app").code == 0 { return host }
        let script = """
            mkdir \(host.folder)/app; cd \(host.folder)/app
            mkdir -p bin run/app tmp data/sub empty var large
            cp /bin/busybox bin; ln -s busybox bin/sh; ln -s ../run var/run
            touch tmp/shipped; chmod 1777 tmp; echo seed >data/sub/file; ln -s sub data/link
            head -c 20M /dev/urandom >large/file
            chown -hR 1000:1000 run/app data empty; chmod 750 data
            """
        try await SoftwareScope.build(["sh", "-ec", script])
        try await host.succeed(
            "image", "register", "app", "\(host.folder)/app", "--user", "1000:1000", "--workdir", "/srv/new", "--cmd",
            "/bin/sh")
        return host
    }

    @Test("any user has the standard streams, the devices, the image's /run and /tmp, and low ports")
    func defaults() async throws {
        let host = try await prepared()
        let script = """
            cat /dev/stdin; echo error >/dev/stderr; cat <(echo fd); echo init >/proc/1/fd/1
            pwd; echo $HOSTNAME; ls /tmp; touch /run/app/pid /dev/mqueue/q
            stat -c %d / /tmp /run | uniq | wc -l
            httpd -p 80; : <>/dev/net/tun; : <>/dev/fuse; stat -c %a /dev/fuse
            """
        let ran = try await host.succeed(
            "run", "--rm", "-i", "--name", "plain", "app", "sh", "-ec", script, input: Array("in\n".utf8))
        #expect(ran.lines == ["in", "fd", "init", "/srv/new", "plain", "shipped", "1", "666"], "\(ran)")
        #expect(ran.error == "error\n")
    }

    @Test("options apply to the command and to execs, which join a command that is PID 1")
    func options() async throws {
        let host = try await prepared()
        let report = "echo $(id -u) $PWD $(hostname) $(ulimit -n) $(ulimit -Hn) $(cat /proc/sys/net/core/somaxconn)"
        try await host.succeed(
            "run", "-d", "--name", "own", "-u", "0", "-w", "/a/b", "--hostname", "h.test", "--ulimit", "nofile=50:60",
            "--sysctl", "net.core.somaxconn=77", "--tmpfs", "/var/run:size=1m", "--no-init", "--stop-signal", "USR1",
            "app", "sh", "-c", "trap 'exit 7' USR1; \(report); echo pid $$; sleep 999 & wait")
        try await eventually("the command runs", within: .seconds(90)) {
            try await host.run("logs", "own").text.contains("pid")
        }
        try await host.succeed("volume", "create", "late", "--size", "16M")
        try await host.succeed("volume", "attach", "late", "own:/var/run/late")
        let script = """
            \(report); cat /proc/1/comm; echo $(ls /run) $(stat -f -c %b /run); grep -c /run/late /proc/mounts
            truncate -s 1M /disk; losetup /dev/loop0 /disk; echo cron >/proc/1/fd/1
            """
        let seen = try await host.succeed("exec", "own", "sh", "-ec", script)
        #expect(seen.lines == ["0 /a/b h.test 50 60 77", "sh", "covey late 256", "1"], "\(seen)")
        try await host.succeed("volume", "detach", "late", "own")
        try await host.succeed("stop", "own")
        #expect(try await host.succeed("logs", "own").lines == ["0 /a/b h.test 50 60 77", "pid 1", "cron"])
        #expect(try await host.inspect("own").status.exitCode == 7)
        let refused = try await host.run("run", "--rm", "--sysctl", "no.such=1", "app", "sh", "-c", ":")
        #expect(refused.code == 125 && refused.isClearError && refused.error.contains("no.such"), "\(refused)")
    }

    @Test("a new volume is filled from the image once, and no other mount hides it")
    func volumes() async throws {
        let host = try await prepared()
        func run(_ script: String) async throws -> [String] {
            try await host.succeed(
                "run", "--rm", "-u", "0", "--volume", "seeded:/data", "--volume", "bare:/empty", "--volume",
                "below:/tmp/v", "--tmpfs", "/tmp", "app", "sh", "-ec", script
            ).lines
        }
        let first = try await run(
            """
            stat -c %u:%a /data /data/sub/file /empty; cat /data/link/file; ls -A /empty
            rm -r /data/*; chown 5 /empty; echo kept >/tmp/v/file
            """)
        #expect(first == ["1000:750", "1000:644", "1000:755", "seed"])
        #expect(try await run("ls -A /data; stat -c %u /empty; cat /tmp/v/file") == ["5", "kept"])
    }

    @Test("a volume that is too small for the image's files is refused, and filled once it has grown")
    func smallVolume() async throws {
        let host = try await prepared()
        try await host.succeed("volume", "create", "small", "--size", "16M")
        let run = ["run", "--rm", "--volume", "small:/large", "app", "sh", "-c", "ls -A /large; wc -c </large/file"]
        let refused = try await host.run(run)
        #expect(refused.code == 125 && refused.error.contains("covey volume resize"), "\(refused)")
        try await host.succeed("volume", "resize", "small", "--size", "64M")
        let filled = try await host.run(run)
        #expect(filled.lines == ["file", "20971520"], "\(filled)")
    }

    @Test("a stop signals the command once, then waits for other processes, and flushes what a killed one wrote")
    func stop() async throws {
        let host = try await prepared()
        let script = """
            if [ -e /orphan ]; then trap '' TERM; cat /orphan /late; echo flushed >/late; echo up; exec sleep 999; fi
            trap 'echo hup' HUP; trap 'sleep 1; kill -0 $! && echo saved; exit 0' TERM
            (trap 'sleep 1; echo orphan >/orphan; exit' TERM; echo up; exec >&- 2>&-; sleep 999 & wait) & wait
            """
        func awaitLine(_ line: String) async throws {
            try await eventually("the log has \(line)", within: .seconds(90)) {
                try await host.run("logs", "slow").text.contains(line)
            }
        }
        try await host.succeed("run", "-d", "--name", "slow", "busybox", "sh", "-c", script)
        try await awaitLine("up")
        try await host.succeed("stop", "--timeout", "60s", "slow")
        #expect(try await host.succeed("logs", "slow").lines == ["up", "saved"])
        #expect(try await host.inspect("slow").status.exitCode == 0)
        try await host.succeed("start", "slow")
        try await awaitLine("orphan\nup")
        try await host.succeed("stop", "--timeout", "2s", "slow")
        #expect(try await host.inspect("slow").status.exitCode == 137)
        try await host.succeed("start", "slow")
        try await awaitLine("flushed")
        try await host.succeed("rm", "-f", "slow")
    }

    @Test("an OOM kill is named by run, exec, explain and an event, and another SIGKILL is not")
    func outOfMemory() async throws {
        let host = try await prepared()
        let message = "out of memory: the kernel killed tail; the VM has 128M, give it more with --memory"
        let ran = try await host.run("run", "--name", "greedy", "-m", "128M", "busybox", "tail", "/dev/zero")
        #expect(ran.code == 137 && ran.error.contains(message), "\(ran)")
        #expect(try await host.succeed("vm", "explain", "greedy").text.contains(message))
        #expect(try await host.succeed("events", "--vm", "greedy").text.contains(message))
        try await host.succeed("vm", "create", "--name", "idle", "-m", "128M", "busybox")
        let child = try await host.run("exec", "idle", "sh", "-c", "/usr/bin/tail /dev/zero; exit 3")
        #expect(child.code == 3 && child.error.contains(message), "\(child)")
        let killed = try await host.run("exec", "idle", "sh", "-c", "kill -9 $$")
        #expect(killed.code == 137 && killed.error.isEmpty, "\(killed)")
        try await host.succeed("rm", "-f", "idle", "greedy")
    }
}
