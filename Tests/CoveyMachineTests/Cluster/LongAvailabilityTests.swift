import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("Failover under partitions and outages, and with PostgreSQL", .tags(.machine), .serialized)
struct LongAvailabilityTests {
    private func cutEtcd(of hosts: [LocalCluster.Host], _ isCut: Bool) async throws {
        for host in hosts { try await host.cutEtcd(isCut) }
    }

    @Test(
        "a restart or a hold kills nothing; a cut-off node and a store outage kill only HA VMs; a lost host is removed")
    func outages() async throws {
        try await LocalCluster.with { cluster in
            let (a, b, c) = (cluster.a, cluster.b, cluster.c)
            try await cluster.form()
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            for node in ["a", "b"] { try await a.succeed("node", "cordon", node) }
            let created = try await a.succeed("vm", "create", "--name", "ha", "--ha", "busybox")
            #expect(created.error.contains("starts from its image"))
            try await a.succeed("vm", "create", "--name", "kept", "busybox")
            for node in ["a", "b"] { try await a.succeed("node", "uncordon", node) }
            var ha = try await a.machine("ha")
            let (id, kept) = (ha.metadata.id, try await a.machine("kept"))
            try await RunLedger.watch(id) {
                try await c.stop(SIGKILL)
                try await c.start()
                try await c.stop()
                try await Task.sleep(for: .seconds(35))
                try await c.start()
                try await cluster.awaitVoters(a)
                try await a.succeed("cluster", "hold", "3m")
                try await cutEtcd(of: cluster.hosts, true)
                try await Task.sleep(for: .seconds(30))
                try await cutEtcd(of: cluster.hosts, false)
                try await cluster.awaitVoters(a)
                try await a.succeed("cluster", "hold", "0s")
                #expect(try RunLedger.vmms(of: id) == [ha.status.pid])

                // Each node ends its hold with its next heartbeats.
                try await Task.sleep(for: .seconds(10))
                try await cutEtcd(of: [c], true)
                ha = try await a.awaitRun(after: ha)
                #expect(ha.status.node != kept.status.node)
                try await cutEtcd(of: [c], false)
                try await cluster.awaitVoters(a)

                try await cutEtcd(of: cluster.hosts, true)
                try await eventually("the HA VM is fenced", within: .seconds(60)) { try RunLedger.vmms(of: id).isEmpty }
                try await cutEtcd(of: cluster.hosts, false)
                let again = try await a.awaitRun(after: ha)
                #expect(again.status.runGeneration == ha.status.runGeneration + 1)
                #expect(try RunLedger.vmms(of: kept.metadata.id) == [kept.status.pid])
                try await cluster.awaitVoters(a)

                try await b.succeed("fork", "kept", "--name", "twin", "--node", "a")
                #expect(try await b.owner(of: "twin").name == "a")
                #expect(try await b.succeed("exec", "twin", "hostname").text == "twin\n")

                if try await b.owner(of: "ha").name != "c" { try await b.succeed("vm", "migrate", "ha", "--to", "c") }
                ha = try await b.machine("ha")
                #expect(try await b.run("node", "rm", "--force", "c").error.contains("sends heartbeats"))
                try await c.powerOff()
                try await eventually("the node is removed", within: .seconds(120)) {
                    try await a.run("node", "rm", "--force", "c").code == 0
                }
                try await a.awaitRun(after: ha)
                #expect(try await a.succeed("ps", "-a", "-q").lines.sorted() == ["ha", "twin"])
            }
        }
    }

    @Test("a controller that is killed after a fencing waits again, and a host that boots cut off starts nothing")
    func successor() async throws {
        try await LocalCluster.with { cluster in
            let (a, b, c) = (cluster.a, cluster.b, cluster.c)
            try await cluster.form()
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            for node in ["a", "b"] { try await a.succeed("node", "cordon", node) }
            try await a.succeed("vm", "create", "--name", "ha", "--ha", "busybox")
            try await a.succeed("vm", "create", "--name", "kept", "--restart", "always", "busybox")
            for node in ["a", "b"] { try await a.succeed("node", "uncordon", node) }
            let (ha, kept) = (try await a.machine("ha"), try await a.machine("kept"))
            try await RunLedger.watch(ha.metadata.id) {
                try await c.powerOff()
                try await eventually("the node is fenced", within: .seconds(120)) {
                    try await a.run("events").text.contains("was fenced")
                }
                for host in [a, b] { try await host.stop(SIGKILL) }
                try await Task.sleep(for: .seconds(15))
                let restarted = ContinuousClock.now
                for host in [a, b] { try await host.start() }
                try await eventually("the VM has moved", within: .seconds(120)) {
                    try await a.machine("ha").status.node != ha.status.node
                }
                #expect(restarted.duration(to: .now) > .seconds(13), "the successor must count the wait anew")
                let moved = try await a.awaitRun(after: ha)
                #expect(moved.status.runGeneration == ha.status.runGeneration + 1)

                try await cutEtcd(of: [c], true)
                try await c.start(waits: false)
                try await Task.sleep(for: .seconds(20))
                #expect(try RunLedger.vmms(of: kept.metadata.id) == [])
                try await cutEtcd(of: [c], false)
                #expect(try await a.awaitRun(after: kept).status.node == kept.status.node)
                #expect(try RunLedger.vmms(of: ha.metadata.id) == [moved.status.pid])
            }
        }
    }

    @Test("a live migration survives the death of either daemon")
    func interrupted() async throws {
        try await LocalCluster.with { cluster in
            let (a, b, c) = (cluster.a, cluster.b, cluster.c)
            try await cluster.form()
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await a.succeed("volume", "create", "data", "--size", "64M")
            let count = "n=0; while :; do n=$((n+1)); echo $n; echo $n >> /data/f; sync; sleep 0.1; done"
            try await a.succeed(
                "run", "-d", "--name", "vm", "--node", "a", "--wait", "ready", "--volume", "data:/data", "--scratch",
                "64M:/scratch", "busybox", "sh", "-c", count)
            let id = try await a.machine("vm").metadata.id
            try await RunLedger.watch(id) {
                for (point, victim, owner) in [
                    ("live.launched", b, a), ("live.sent", a, a), ("live.loaded", b, a), ("live.rebound", b, b),
                ] {
                    try await victim.stop()
                    try await victim.start(faultPoint: point)
                    try await eventually("the node is back", within: .seconds(120)) {
                        try await victim.run("exec", "vm", "true").code == 0
                    }
                    async let migrated = c.run("vm", "migrate", "vm", "--to", "b", "--mode", "live")
                    try await victim.ended()
                    try await victim.start()
                    #expect(try await (migrated.code == 0) == (owner.name == "b"), "\(point)")
                    #expect(try await c.owner(of: "vm").name == owner.name, "\(point)")
                    try await eventually("one VMM is left, and runs", within: .seconds(120)) {
                        try await c.run("exec", "vm", "true").code == 0 && RunLedger.vmms(of: id).count == 1
                    }
                }
                try await c.succeed("vm", "migrate", "vm", "--to", "c", "--mode", "live")
                for lines in [try await c.succeed("exec", "vm", "cat", "/data/f"), try await c.succeed("logs", "vm")]
                    .map(\.lines)
                {
                    #expect(lines.count > 100 && lines == (1...lines.count).map { "\($0)" })
                }
                for host in [a, b] {
                    try await eventually("node \(host.name) has nothing of the VM", within: .seconds(90)) {
                        try await runProgram("find", ["\(host.root)/vms", "-name", "\(id)*"]).lines.isEmpty
                    }
                }
            }
        }
    }

    @Test("the runbook: a working host is replaced, and a backup is restored")
    func runbook() async throws {
        try await LocalCluster.with { cluster in
            let (a, b, c) = (cluster.a, cluster.b, cluster.c)
            try await cluster.form()
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            for node in ["a", "b"] { try await a.succeed("node", "cordon", node) }
            try await a.succeed("vm", "create", "--name", "web", "busybox")
            for node in ["a", "b"] { try await a.succeed("node", "uncordon", node) }
            try await a.succeed("exec", "web", "sh", "-c", "echo kept > /dev/shm/f")
            try await a.succeed("snapshot", "create", "web", "warm")
            try await c.succeed("vm", "create", "--name", "source", "--node", "c", "busybox")
            try await c.succeed("exec", "source", "sh", "-c", "echo gold > /f")
            try await c.succeed("vm", "stop", "source")
            try await c.succeed("image", "promote", "source", "gold")
            try await c.succeed("vm", "rm", "source")
            #expect(try await a.run("node", "rm", "c").error.contains("vm web, snapshot warm, image gold"))
            try await a.succeed("node", "drain", "c")
            try await a.succeed("node", "rm", "c")
            try await eventually("the host is on its own", within: .seconds(120)) {
                try await c.run("node", "ls", "-q").lines == ["c"]
            }
            let joined = try await c.join(try await a.succeed("cluster", "token", "create", "-q").lines.joined())
            try #require(joined.code == 0, "\(joined)")
            try await cluster.awaitVoters(a)

            #expect(try await c.succeed("doctor", "--leaks", "-q").lines == [])
            #expect(try await a.succeed("run", "--rm", "gold", "cat", "/f").text == "gold\n")
            try await a.succeed("snapshot", "restore", "warm", "--as", "copy")
            #expect(try await a.succeed("exec", "copy", "cat", "/dev/shm/f").text == "kept\n")
            try await a.succeed("vm", "stop", "copy")

            let backup = "\(cluster.directory)/backup"
            try await b.succeed("cluster", "backup", backup)
            try await a.succeed("vm", "migrate", "web", "--to", "c")
            try await a.succeed("image", "promote", "copy", "late")
            let (web, holder) = (try await a.machine("web"), try await a.owner(of: "copy"))
            try await a.succeed("network", "create", "later")
            for host in cluster.hosts { try await host.stop() }
            // The nodes count as present until their leases end.
            try await Task.sleep(for: .seconds(15))
            let restored = try await a.shell(
                "\(cluster.programs.covey) cluster restore \(backup) --replace --root \(a.root)")
            try #require(restored.code == 0, "\(restored)")
            for host in cluster.hosts { try await host.start() }
            try await cluster.awaitVoters(c)
            #expect(try await c.succeed("network", "ls", "-q").lines == ["default"])
            try await eventually("the VM is adopted where it runs", within: .seconds(120)) {
                let status = try await a.machine("web").status
                return status.phase == .running && status.node == web.status.node && status.pid == web.status.pid
            }
            #expect(try await c.succeed("exec", "web", "cat", "/dev/shm/f").text == "kept\n")
            let late = try #require(try await holder.succeed("doctor", "--leaks", "-q").lines.first)
            #expect(try await holder.succeed("doctor", "--leaks", "--recover", late).lines == ["late"])
            #expect(try await a.run("run", "--rm", "late", "true").code == 0)
        }
    }

    @Test("PostgreSQL under write load is migrated ten times without losing a row or its client, and then fails over")
    func postgres() async throws {
        try await LocalCluster.with { cluster in
            let (root, a) = ("\(cluster.directory)/image", cluster.a)
            try await cluster.form()
            try await SoftwareScope.build(["\(SoftwareScope.scripts)/base.sh", root, "postgresql-15"])
            try await SoftwareScope.build(["chroot", root, "install", "-d", "-o", "postgres", "/pg", "/run/postgresql"])
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await a.succeed("image", "register", "pg", root, "--init", "none")
            try await a.succeed("volume", "create", "data", "--size", "1G")
            try await a.succeed(
                "run", "-d", "--name", "db", "--ha", "--replicate", "5s", "--volume", "data:/pg", "-e",
                "PGDATA=/pg/data",
                "-e", "POSTGRES_PASSWORD=x", "-e", "PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/bin", "--wait",
                "ready", "--ready", "tcp:5432", "pg", "postgres-entrypoint.sh", "postgres")
            try await a.succeed("vm", "create", "--name", "client", "--node", "a", "pg")
            let psql = "/usr/lib/postgresql/15/bin/psql postgres://postgres:x@db.vm -qAt -v ON_ERROR_STOP=1"
            func query(_ sql: String) async throws -> String {
                try await a.succeed("exec", "client", "sh", "-c", "\(psql) -c '\(sql)'").lines.joined()
            }
            func acknowledged() async throws -> Int {
                Int(try await a.succeed("exec", "client", "tail", "-n", "1", "/acked").lines.joined()) ?? 0
            }
            _ = try await query("create table t (n serial primary key)")
            // One connection, which reports each row after its commit.
            let load = "yes 'insert into t default values returning n; select pg_sleep(0.05) \\g /dev/null' | \(psql)"
            try await a.succeed("exec", "-d", "client", "sh", "-c", "\(load) > /acked; touch /disconnected")
            try await RunLedger.watch(try await a.machine("db").metadata.id) {
                for round in 0..<10 {
                    try await a.succeed("vm", "migrate", "db", "--to", round % 2 == 0 ? "b" : "c")
                    let before = try await acknowledged()
                    try await eventually("the client writes on", within: .seconds(120)) {
                        try await acknowledged() > before + 5
                    }
                }
                #expect(try await a.run("exec", "client", "test", "-e", "/disconnected").code == 1)
                let rows = try await acknowledged()
                try await a.awaitReplica(of: "db")
                let before = try await a.machine("db")
                try await cluster.c.powerOff()
                try await a.awaitRun(after: before)
                try await eventually("PostgreSQL has recovered", within: .seconds(120)) {
                    (try? await query("select 1")) == "1"
                }
                #expect(try await query("select count(*) from t where n <= \(rows)") == "\(rows)")
            }
        }
    }
}
