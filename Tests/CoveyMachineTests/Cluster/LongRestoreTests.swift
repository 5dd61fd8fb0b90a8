import CoveyModel
import CoveySystem
import Testing

@Suite("A cluster keeps its data through restores, drains and lost hosts", .tags(.machine), .serialized)
struct LongRestoreTests {
    @Test("a backup is restored after a node has joined, and after one of its own has left")
    func membership() async throws {
        try await LocalCluster.with { cluster in
            let a = cluster.a
            let b = cluster.b
            let c = cluster.c
            let backup = "\(cluster.directory)/backup"
            try #require(try await b.join(try await initialize(a)).code == 0)
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await a.succeed("vm", "create", "--name", "keep", "--ttl", "1h", "busybox")
            try await a.succeed("vm", "set", "keep", "--ttl", "20s")
            try await a.succeed("cluster", "backup", backup)
            try await a.succeed("vm", "set", "keep", "--ttl", "none")
            try await a.succeed("exec", "keep", "sh", "-c", "echo memory > /dev/shm/f; echo disk > /f")
            try #require(
                try await c.join(try await a.succeed("cluster", "token", "create", "-q").lines.joined()).code == 0)
            try await cluster.awaitVoters(a)
            try await a.succeed("vm", "migrate", "keep", "--to", "c")

            try await restore(backup, on: [c, a, b])
            try await cluster.awaitVoters(b)
            try await expectSuspended(through: b)

            try await b.succeed("node", "drain", "a")
            try await b.succeed("node", "rm", "a")
            try await awaitOneVoter(b)
            try await expectRefusal(of: backup, on: c, naming: b)
            try await restore(backup, on: [b, c])
            try await awaitOneVoter(b)
            try await expectSuspended(through: b)
        }
    }

    @Test("a replicated VM survives the loss of the node that a drain has just moved it to, beside a shared volume")
    func drainThenLoss() async throws {
        try await LocalCluster.with { cluster in
            let a = cluster.a
            try await cluster.form()
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            for name in ["data", "ref"] { try await a.succeed("volume", "create", name, "--size", "128M") }
            try await a.succeed(
                "vm", "create", "--name", "db", "--ha", "--replicate", "5s", "--volume", "data:/data", "--volume",
                "ref:/ref:ro", "busybox")
            let fill = "dd if=/dev/urandom of=/data/f bs=1M count=48 2>/dev/null; sync; md5sum /data/f"
            let sum = try await a.succeed("exec", "db", "sh", "-c", fill).text
            try await a.awaitReplica(of: "db")

            try await a.succeed("node", "drain", "a")
            let moved = try await a.machine("db")
            let first = try await a.owner(of: "db")
            try await first.powerOff()
            try await a.awaitRun(after: moved)
            #expect(try await a.succeed("exec", "db", "md5sum", "/data/f").text == sum)

            try await first.start()
            try await cluster.awaitVoters(a)
            try await a.succeed("node", "uncordon", "a")
            try await a.awaitReplica(of: "db")
            try await a.succeed("vm", "create", "--name", "reader", "--volume", "ref:/ref:ro", "busybox")
            let shared = try await a.machine("db")
            let second = try await a.owner(of: "db")
            try await second.powerOff()
            try await eventually("the node is silent") { try await a.status().nodes.contains { !$0.isReady } }
            let removal = try await a.succeed("node", "rm", "--force", second.name)
            #expect((removal.text + removal.error).contains("vm reader"), "\(removal)")
            try await a.awaitRun(after: shared)
            #expect(try await a.succeed("exec", "db", "md5sum", "/data/f").text == sum)
        }
    }

    @Test("a backup makes a new cluster after all voters are lost, on a worker or on an empty host")
    func allVotersLost() async throws {
        try await LocalCluster.with { cluster in
            let a = cluster.a
            let b = cluster.b
            let c = cluster.c
            let first = "\(cluster.directory)/first"
            let second = "\(cluster.directory)/second"
            let foreign = "\(cluster.directory)/foreign"
            try await c.succeed("system", "backup", foreign)
            try #require(try await b.join(try await initialize(a)).code == 0)
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await a.succeed("volume", "create", "gone", "--size", "32M")
            try await b.succeed("volume", "create", "data", "--size", "32M")
            try await b.succeed("vm", "create", "--name", "keep", "--volume", "data:/data", "busybox")
            try await a.succeed("cluster", "backup", first)
            try await b.succeed("exec", "keep", "sh", "-c", "echo memory > /dev/shm/f; echo disk > /data/f")

            try await b.stop()
            for (backup, reason) in [(first, "still answers"), (foreign, "is not of cluster")] {
                let refused = try await b.restore("\(backup) --survivor")
                #expect(refused.code == 4 && refused.error.contains(reason), "\(refused)")
            }
            try await a.powerOff()
            try await survive(on: b, from: first)
            let token = try await initialize(b)
            let removal = try await b.succeed("node", "rm", "--force", "a")
            #expect((removal.text + removal.error).contains("volume gone"), "\(removal)")
            try #require(try await c.join(token).code == 0)
            try await awaitOneVoter(c)
            try await c.succeed("vm", "migrate", "keep", "--to", "c")
            #expect(try await b.succeed("exec", "keep", "cat", "/dev/shm/f", "/data/f").lines == ["memory", "disk"])

            try await b.succeed("cluster", "backup", second)
            try await c.stop()
            try await b.powerOff()
            try removeTree(b.root)
            let restored = try await b.restore(second)
            try #require(restored.code == 0, "\(restored)")
            try await b.start()
            try await survive(on: c, from: second)
            try removeTree(a.root)
            try await a.start()
            let unrelated = try await c.join(try await initialize(a))
            #expect(unrelated.code == 4 && unrelated.error.contains("only an empty host can join"), "\(unrelated)")
            #expect(unrelated.error.contains("use a token of") && !unrelated.error.contains("delete"), "\(unrelated)")
            try #require(try await c.join(try await initialize(b)).code == 0)
            try await awaitOneVoter(b)
            try await b.succeed("node", "cordon", "c")
            try await b.succeed("run", "--rm", "busybox", "ping", "-c", "1", "-W", "60", "keep")
            #expect(try await b.succeed("exec", "keep", "cat", "/dev/shm/f", "/data/f").lines == ["memory", "disk"])
        }
    }

    /// Returns the join token.
    private func initialize(_ host: LocalCluster.Host) async throws -> String {
        try await host.succeed("cluster", "init", "-q", "--advertise", host.address).lines.joined()
    }

    private func survive(on worker: LocalCluster.Host, from backup: String) async throws {
        let restored = try await worker.restore("\(backup) --survivor")
        try #require(restored.code == 0, "\(restored)")
        try await worker.start()
    }

    private func expectRefusal(of backup: String, on worker: LocalCluster.Host, naming voter: LocalCluster.Host)
        async throws
    {
        try await worker.stop()
        for arguments in ["\(backup) --replace", "--survivor"] {
            let refused = try await worker.restore(arguments)
            #expect(refused.code == 4 && refused.error.contains("on a voter: \(voter.address)"), "\(refused)")
        }
        try await worker.start()
    }

    /// Restores on the first of the hosts.
    private func restore(_ backup: String, on hosts: [LocalCluster.Host]) async throws {
        for host in hosts { try await host.stop() }
        let first = try #require(hosts.first)
        // The nodes count as present until their leases end.
        try await eventually("the backup is restored", within: .seconds(120)) {
            try await first.restore("\(backup) --replace").code == 0
        }
        for host in hosts { try await host.start() }
    }

    private func awaitOneVoter(_ host: LocalCluster.Host) async throws {
        try await eventually("two nodes are ready, and one of them votes", within: .seconds(240)) {
            guard try await host.run("cluster", "status").code == 0 else { return false }
            let nodes = try await host.status().nodes
            return nodes.count == 2 && nodes.allSatisfy(\.isReady) && nodes.count(where: \.status.voter) == 1
        }
    }

    private func expectSuspended(through host: LocalCluster.Host) async throws {
        try await eventually("the old TTL has suspended the VM", within: .seconds(240)) {
            let status = try await host.machine("keep").status
            return status.phase == .stopped && status.suspended != nil
        }
        try await host.succeed("vm", "start", "keep")
        #expect(try await host.owner(of: "keep").name == "c")
        #expect(try await host.succeed("exec", "keep", "cat", "/dev/shm/f", "/f").lines == ["memory", "disk"])
    }
}
