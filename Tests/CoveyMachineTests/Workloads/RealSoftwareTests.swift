import Testing

@Suite("Real software, laid out like the official images", .tags(.machine), .serialized, SoftwareScope())
struct RealSoftwareTests {
    private let fixture: SoftwareScope.Fixture
    private var host: TestHost { fixture.host }
    /// A first run also pulls the image.
    private let pulling = Duration.seconds(300)

    init() throws { fixture = try #require(SoftwareScope.current) }

    private func awaitHealthy(_ name: String) async throws {
        try await eventually("vm \(name) is healthy", within: .seconds(400)) {
            try await Task.sleep(for: .seconds(1))
            let status = try await host.inspect(name).status
            if status.lastEnd != nil {
                let log = try await host.run("logs", name)
                try #require(status.lastEnd == nil, "\(log)")
            }
            return status.conditions.contains { $0.type == "Healthy" && $0.state == "true" }
        }
    }

    /// Stops and removes a VM whose command must exit with 0. Returns its log.
    private func finish(_ name: String) async throws -> String {
        try await host.succeed("stop", "--timeout", "80s", name)
        let log = try await host.succeed("logs", name)
        #expect(try await host.inspect(name).status.exitCode == 0, "\(log)")
        try await host.succeed("rm", name)
        return log.text + log.error
    }

    @Test("PostgreSQL keeps its rows over stop, rm and run, and shuts down cleanly")
    func postgres() async throws {
        func run(_ sql: String) async throws -> (rows: String, log: String) {
            try await host.succeed(
                "run", "-d", "--name", "db", "-e", "POSTGRES_PASSWORD=x", "--volume", "pg:/var/lib/postgresql/data",
                "-p", "5432:5432", "\(fixture.registry)/postgres", limit: pulling)
            try await awaitHealthy("db")
            let rows = try await fixture.client("psql postgres://postgres:x@127.0.0.1 -qAtc '\(sql)'")
            return (rows, try await finish("db"))
        }
        let first = try await run("create table t as select generate_series(1, 1000) as n")
        #expect(first.log.contains("received fast shutdown request") && !first.log.contains("SIGHUP"))
        #expect(first.log.contains("database system is shut down"))
        let second = try await run("select sum(n) from t")
        #expect(second.rows == "500500\n")
        #expect(second.log.contains("database system was shut down at") && !second.log.contains("recovery"))
    }

    @Test("nginx logs requests and errors through /dev/stdout and /dev/stderr, and gets its stop signal")
    func nginx() async throws {
        try await host.succeed(
            "run", "-d", "--name", "web", "-p", "8080:80", "\(fixture.registry)/nginx", limit: pulling)
        try await eventually("nginx answers", within: .seconds(90)) {
            try await fixture.network.run("curl -s -m 5 --noproxy '*' 127.0.0.1:8080/?seen").text.contains("nginx")
        }
        try await WebAPITests.run("dial_nginx.py", on: host)
        let log = try await finish("web")
        #expect(log.contains("\"GET /?dialled HTTP/1.1\" 200"))
        #expect(log.contains("\"GET /?seen HTTP/1.1\" 200") && log.contains("gracefully shutting down"))
        #expect(log.contains("(SIGQUIT)") && !log.contains("(SIGTERM)"))
    }

    @Test("Redis runs as its user with options for its entrypoint, and saves to a new volume when it is stopped")
    func redis() async throws {
        for (command, reply) in [("set key kept", "OK\n"), ("get key", "kept\n")] {
            try await host.succeed(
                "run", "-d", "--name", "cache", "--volume", "redis:/var/lib/redis", "-p", "6379:6379",
                "\(fixture.registry)/redis", "--protected-mode", "no", limit: pulling)
            try await awaitHealthy("cache")
            #expect(try await fixture.client("redis-cli \(command)") == reply)
            let log = try await finish("cache")
            #expect(log.contains("starting as redis") && log.contains("DB saved on disk"))
        }
    }

    @Test("Python runs a command line, opens many files and shares memory, in a Debian that is intact")
    func python() async throws {
        let script = """
            import multiprocessing, os
            files = [open("/dev/null") for _ in range(2000)]
            with multiprocessing.Pool(1) as pool:
                print(pool.map(abs, [-1])[0], flush=True)
            os.system("dpkg --audit; stat -c %a /usr/bin/passwd; cut -d. -f1 /etc/debian_version")
            """
        let ran = try await host.succeed(
            "run", "--rm", "\(fixture.registry)/python", "python3", "-c", script, limit: pulling)
        #expect(ran.lines == ["1", "4755", "12"], "\(ran)")
    }

    @Test("every difference between a process here and under crun is in the manual", arguments: ["0", "33"])
    func differential(uid: String) async throws {
        let image = "\(fixture.registry)/python"
        let ours = ProbeReport(
            try await host.succeed(
                "run", "--rm", "--hostname", "probe", "-u", uid, "-e", "PROBED=1", image, "probe.sh", limit: pulling))
        let theirs = ProbeReport(try await host.succeed("run", "--rm", image, "under-crun.py", uid))
        #expect(theirs.values.count > 70 && theirs.values["id:Pid"] == "\t1")
        let undocumented = try ours.undocumentedDifferences(from: theirs)
        #expect(undocumented == [])
        // crun runs inside a VM and inherits these, so the comparison alone would not notice a change.
        #expect(
            ours.values["signal:SigIgn"] == "0000000000000000" && ours.values["signal:SigBlk"] == "0000000000000000")
        #expect(ours.values["limit:NOFILE"] == "65536 1048576" && ours.values["limit:NPROC"] == "unlimited unlimited")
        #expect(ours.values["stream:pid1"] == "open" && ours.values["stream:stdout"] == "open")
    }
}
