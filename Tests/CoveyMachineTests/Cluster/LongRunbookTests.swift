import CoveyModel
import CoveySystem
import Testing

/// A client outside the cluster that inserts numbered rows, and records those that PostgreSQL has acknowledged.
private struct OutsideClient {
    let cluster: LocalCluster
    /// A root file system with psql.
    let root: String
    /// The rows that a crash was allowed to lose.
    var excused = Set<Int>()

    private var psql: String {
        let hosts = cluster.hosts.map(\.address).joined(separator: ",")
        return "timeout 30 chroot \(root) env LC_ALL=C /usr/lib/postgresql/15/bin/psql -qAt "
            + "'host=\(hosts) user=postgres connect_timeout=5 tcp_user_timeout=10000'"
    }

    private func shell(_ script: String) async throws -> Outcome {
        try await runProgram(
            "\(Programs.checkout)/scripts/local-cluster", ["in", cluster.directory, "switch", "sh", "-c", script])
    }

    /// Writes until the cluster is removed.
    func start() async throws {
        try await eventually("the table exists", within: .seconds(240)) {
            try await shell("\(psql) -c 'create table if not exists t (n int primary key)'").code == 0
        }
        let log = "\(cluster.directory)/acknowledged"
        let insert = "\(psql) -c \"insert into t values ($n)\" && echo $n >> \(log)"
        _ = try await shell(
            ": > \(log); (n=0; while sleep 0.5; do n=$((n+1)); \(insert); done) </dev/null >/dev/null 2>&1 &")
    }

    func acknowledged() throws -> Set<Int> {
        let bytes = try readFile("\(cluster.directory)/acknowledged", limit: 1 << 24)
        return Set(String(decoding: bytes, as: UTF8.self).split(separator: "\n").compactMap { Int($0) })
    }

    /// Waits until more rows have been acknowledged, and requires the table to have all of them.
    func check(after step: String) async throws {
        let before = try acknowledged().count
        try await eventually("the client writes after \(step)", within: .seconds(400)) {
            try acknowledged().count >= before + 3
        }
        let expected = try acknowledged().subtracting(excused)
        var rows = Set<Int>()
        try await eventually("the table is read", within: .seconds(120)) {
            let outcome = try await shell("\(psql) -c 'select n from t'")
            rows = Set(outcome.lines.compactMap { Int($0) })
            return outcome.code == 0
        }
        try #require(expected.subtracting(rows).sorted() == [], "rows are lost after \(step)")
        print("runbook: \(expected.count) rows after \(step)")
    }
}

@Suite("The runbook, with PostgreSQL and a client outside the cluster", .tags(.machine))
struct LongRunbookTests {
    @Test("planned work loses no acknowledged row, and a crash only those after the replica")
    func runbook() async throws {
        let root = try await SoftwareScope.root()
        try await LocalCluster.with { cluster in
            let (a, b, c, runbook) = (cluster.a, cluster.b, cluster.c, Runbook(cluster: cluster))
            var client = OutsideClient(cluster: cluster, root: root)
            try await cluster.form()
            // The host that is replaced owns the image and the kernel.
            try await c.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await c.succeed("image", "register", "pg", root, "--init", "none")
            try await a.succeed("volume", "create", "data", "--size", "256M", "--node", "a")
            try await a.succeed(
                "run", "-d", "--name", "db", "--volume", "data:/var/lib/postgresql/data", "--disk", "1G",
                "--cluster-port", "0.0.0.0:5432:5432", "-e", "PGDATA=/var/lib/postgresql/data/db", "-e",
                "POSTGRES_PASSWORD=x",
                "-e", "POSTGRES_HOST_AUTH_METHOD=trust", "-e",
                "PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/bin",
                "--stop-signal", "INT", "--stop-timeout", "60s", "pg", "postgres-entrypoint.sh", "postgres")
            try await client.start()
            // No periodic round can hide a loss.
            try await a.succeed("vm", "set", "db", "--ha", "--replicate", "1h")
            try await RunLedger.watch(try await a.machine("db").metadata.id) {
                for host in cluster.hosts {
                    try await move(to: host, runbook)
                    try await runbook.perform("Reboot a host", on: host)
                    try await client.check(after: "the reboot of \(host.name)")
                    #expect(try await host.owner(of: "db").name != host.name)
                    #expect(try await !host.run("doctor", "--leaks").text.contains("failover or migration"))
                }

                try await move(to: c, runbook)
                try await replace(c, runbook)
                try await client.check(after: "the replacement of c")

                try await runbook.awaitNoWarning(on: b)
                try await runbook.perform("Restore a backup", on: b, isEarlier: true)
                try await move(to: c, runbook)
                try await runbook.awaitNoWarning(on: a)
                try await runbook.perform("Shut down the whole cluster", on: a)
                for host in cluster.hosts.reversed() { try await host.start(waits: false) }
                try await cluster.awaitVoters(a)
                try await runbook.perform("Start the whole cluster", on: a)
                try await client.check(after: "the start of the cluster")

                try await runbook.perform("Restore a backup", on: a)
                try await cluster.awaitVoters(a)
                try await runbook.awaitNoWarning(on: a)
                try await client.check(after: "the restore")

                try await a.succeed("vm", "set", "db", "--replicate", "5s")
                let first = try await a.owner(of: "db")
                try await crash(first, &client, runbook)
                try await crash(try await a.owner(of: "db"), backTo: first, &client, runbook)
            }
        }
    }

    private func move(to host: LocalCluster.Host, _ runbook: Runbook) async throws {
        try await runbook.awaitNoWarning(on: host)
        guard try await host.owner(of: "db").name != host.name else { return }
        try await host.succeed("vm", "migrate", "db", "--to", host.name)
    }

    /// The new host has the old one's name and address, and nothing else of it.
    private func replace(_ host: LocalCluster.Host, _ runbook: Runbook) async throws {
        let printed = try await runbook.perform("Replace a host that works", on: runbook.cluster.a)
        try await runbook.cutPower(of: host)
        try await runScript(#"rm -rf "$1""#, host.root)
        try await host.start()
        let words = printed.split(whereSeparator: \.isWhitespace).drop { $0 != "--token" }
        let joined = try await host.join(String(try #require(words.dropFirst().first, "\(printed)")))
        try #require(joined.code == 0, "\(joined)")
        try await runbook.cluster.awaitVoters(host)
    }

    /// Cuts the power of the VM's host, and boots that again after the failover.
    private func crash(
        _ host: LocalCluster.Host, backTo target: LocalCluster.Host? = nil, _ client: inout OutsideClient,
        _ runbook: Runbook
    ) async throws {
        let others = runbook.cluster.hosts.filter { $0.name != host.name }
        let witness = try #require(others.first)
        try await runbook.awaitNoWarning(on: witness)
        let third = others.first { target != nil && $0.name != target?.name }
        if let third { try await witness.succeed("node", "cordon", third.name) }
        try await runbook.awaitNoWarning(on: witness)
        let replicated = try client.acknowledged()
        try await witness.awaitReplica(of: "db")
        let before = try await witness.machine("db")
        try await runbook.cutPower(of: host)
        client.excused.formUnion(try client.acknowledged().subtracting(replicated))
        try await witness.awaitRun(after: before)
        try await client.check(after: "the failover from \(host.name)")
        if let target {
            #expect(try await witness.owner(of: "db").name == target.name)
            #expect(try await witness.status().warnings.contains { $0.hasPrefix("vm db is unprotected") })
        }
        if let third { try await witness.succeed("node", "uncordon", third.name) }
        try await host.start()
        try await runbook.awaitNoWarning(on: host)
    }
}
