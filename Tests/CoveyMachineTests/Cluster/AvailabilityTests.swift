import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("VMs move between hosts, and never run twice", .tags(.machine))
struct AvailabilityTests {
    /// The monitoring steps share this cluster, because forming one is expensive.
    @Test("they are monitored, migrated and drained, and fail over from a frozen daemon and from a dead host")
    func life() async throws {
        var settings = ClusterMonitor.settings
        settings["COVEY_MACHINE_BOOT_TEMPLATES"] = "0"
        try await LocalCluster.with(settings: settings) { cluster in
            let a = cluster.a
            try await cluster.form()
            let monitor = try await ClusterMonitor(cluster)
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await MonitoringSteps(cluster: cluster, monitor: monitor).run()
            try await monitor.stop()
            try await a.succeed("volume", "create", "data", "--size", "64M")
            let refused = try await a.run("vm", "create", "--ha", "--volume", "data:/data", "busybox")
            #expect(refused.code == 2 && refused.error.contains("--replicate"), "\(refused)")
            async let client = a.succeed("vm", "create", "--name", "client", "--node", "b", "busybox")
            try await a.succeed(
                "vm", "create", "--name", "db", "--ha", "--replicate", "3s", "--disk", "256M", "--volume", "data:/data",
                "busybox")
            _ = try await client
            try await RunLedger.watch(try await a.machine("db").metadata.id) {
                try await migrate(cluster)
                try await freeze(cluster)
                try await lose(cluster)
            }
        }
    }

    private func migrate(_ cluster: LocalCluster) async throws {
        let (a, b) = (cluster.a, cluster.b)
        try await a.succeed("exec", "db", "sh", "-c", "echo memory > /dev/shm/f; echo root > /f; echo volume > /data/f")
        try await a.succeed("exec", "-d", "db", "nc", "-l", "-p", "7", "-e", "cat")
        let talk = "(echo one; until [ -e /go ]; do sleep 1; done; echo two; sleep 999) | nc db.vm 7 > /heard"
        try await a.succeed("exec", "-d", "client", "sh", "-c", "until [ -s /heard ]; do \(talk); done")
        func heard(_ text: String) async throws {
            try await eventually("the client has heard \(text)", within: .seconds(120)) {
                try await b.run("exec", "client", "cat", "/heard").text == text
            }
        }
        try await heard("one\n")
        try await a.succeed("vm", "migrate", "db", "--to", "c", "--mode", "suspend")
        try await drainInBrowser(cluster)
        try await a.succeed("vm", "migrate", "db", "--to", "b", "--mode", "live")
        try await a.succeed("volume", "create", "spare", "--size", "16M", "--node", "b")
        let exported = try await a.succeed("volume", "export", "spare", "-").bytes
        try await a.succeed("volume", "import", "--node", "b", "-", "imported", input: exported)
        #expect(try await a.succeed("volume", "ls").text.contains(#/imported +ready +16 MiB +ext4 +b\s/#))
        try await a.succeed("volume", "rm", "imported")
        let drain = try await a.run("node", "drain", "b")
        #expect(try await a.succeed("volume", "ls").text.contains(#/spare +ready +16 MiB +ext4 +[ac]\s/#))
        #expect(
            drain.code == 4 && drain.text.contains("moved to") && drain.text.contains("asks for another"), "\(drain)")
        try await a.succeed("node", "uncordon", "b")
        try await b.succeed("exec", "client", "touch", "/go")
        try await heard("one\ntwo\n")
        #expect(
            try await b.succeed("exec", "db", "cat", "/dev/shm/f", "/f", "/data/f").lines == [
                "memory", "root", "volume",
            ])
        #expect(try await !b.run("doctor", "--leaks").text.contains("failover or migration"))
    }

    /// Moves db from c to a.
    private func drainInBrowser(_ cluster: LocalCluster) async throws {
        let a = cluster.a
        let b = try #require(try await a.status().nodes.first { $0.metadata.name == "b" }).metadata.id
        try await a.succeed("node", "cordon", "a")
        try await eventually("the replica is on b", within: .seconds(240)) {
            try await a.machine("db").status.replica?.node == b
        }
        try await a.succeed("node", "uncordon", "a")
        let outcome = try await runProgram(
            "\(Programs.checkout)/scripts/local-cluster",
            ["in", cluster.directory, "a"] + WebConsoleTests.command("drain.py"),
            environment: cluster.a.environment.merging(["COVEY": cluster.programs.covey]) { $1 }, limit: .seconds(400))
        try #require(outcome.code == 0, "\(outcome.error)")
    }

    /// The daemon stands still, so only the guard can kill the VM.
    private func freeze(_ cluster: LocalCluster) async throws {
        let (owner, b) = (try await cluster.b.owner(of: "db"), cluster.b)
        try await b.awaitReplica(of: "db")
        try await b.succeed("exec", "db", "sh", "-c", "echo more >> /f; echo more >> /data/f; sync")
        #expect(try await b.awaitReplica(of: "db").transferred < .mebibytes(8))
        let before = try await b.machine("db")
        try owner.signal(SIGSTOP)
        let after = try await b.awaitRun(after: before)
        try owner.signal(SIGCONT)
        #expect(after.status.node == before.status.replica?.node && after.status.addresses == before.status.addresses)
        #expect(try await b.succeed("exec", "db", "cat", "/f", "/data/f").lines == ["root", "more", "volume", "more"])
        #expect(try await b.succeed("events", "--vm", "db").text.contains("of writes are lost"))
        try await eventually("the node is back, and has kept the old disks", within: .seconds(120)) {
            try await owner.run("doctor", "--leaks").text.ranges(of: "failover or migration").count == 2
        }
        try await cluster.awaitVoters(b)
        for (was, name) in [("volume data", "old-data"), ("vm db", "old-db")] {
            let row = try #require(try await owner.succeed("doctor", "--leaks").lines.first { $0.contains(was) })
            try await owner.succeed("doctor", "--leaks", "--recover", String(row.prefix { $0 != " " }), "--as", name)
        }
        try await b.succeed("volume", "attach", "old-data", "old-db:/data")
        try await b.succeed("vm", "start", "old-db")
        #expect(
            try await b.succeed("exec", "old-db", "cat", "/f", "/data/f").lines == ["root", "more", "volume", "more"])
        try await b.succeed("vm", "rm", "-f", "old-db")
    }

    private func lose(_ cluster: LocalCluster) async throws {
        let b = cluster.b
        if try await b.owner(of: "db").name == b.name { try await b.succeed("vm", "migrate", "db", "--mode", "cold") }
        try await b.succeed("exec", "db", "sh", "-c", "echo last >> /data/f; sync")
        try await b.awaitReplica(of: "db")
        let (before, client) = (try await b.machine("db"), try await b.machine("client"))
        try await b.owner(of: "db").powerOff()
        try await b.awaitRun(after: before)
        #expect(try await b.succeed("exec", "db", "cat", "/data/f").lines == ["volume", "more", "last"])
        #expect(try await b.run("exec", "client", "ping", "-4", "-c", "1", "-W", "30", "db.vm").code == 0)
        #expect(try await b.machine("client").status.pid == client.status.pid)
    }
}
