import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("A quota in a cluster of real daemons", .tags(.machine))
struct LongQuotaTests {
    @Test("200 concurrent creates and forks through three nodes give exactly 50 VMs, and usage survives kills")
    func race() async throws {
        try await LocalCluster.with { cluster in
            try await cluster.form()
            let a = cluster.a
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            try await a.succeed("vm", "create", "--name", "seed", "--memory", "128M", "--disk", "256M", "busybox")
            try await a.succeed("quota", "set", "default", "--vms", "50")
            let outcomes = try await withThrowingTaskGroup(of: Outcome.self) { group in
                for number in 0..<200 {
                    let name = "vm-\(number)"
                    let words =
                        number % 20 == 0
                        ? ["fork", "seed", "--name", name]
                        : ["vm", "create", "--name", name, "--no-start", "--disk", "256M", "busybox"]
                    group.addTask {
                        // A VM is forked by one request at a time.
                        for _ in 0..<100 {
                            let outcome = try await cluster.hosts[number % 3].run(words)
                            guard outcome.error.contains("already being forked") else { return outcome }
                            try await Task.sleep(for: .seconds(2))
                        }
                        throw CoveyError(.deadline, "vm seed is still being forked")
                    }
                }
                return try await group.reduce(into: []) { $0.append($1) }
            }
            #expect(outcomes.filter { $0.code != 0 && !$0.error.contains("limit 50, in use 50") }.map(\.error) == [])
            #expect(outcomes.count { $0.code == 0 } == 49)
            func usage() async throws -> String { try await a.succeed("quota", "show", "-o", "json").text }
            let names = try await a.succeed("ps", "-a", "-q").lines
            #expect(names.count == 50)

            async let removal = a.run(["rm", "-f"] + names.prefix(30))
            try await eventually("some are gone") { try await a.succeed("ps", "-a", "-q").lines.count < 50 }
            for host in [cluster.b, cluster.c] { try await host.stop(SIGKILL) }
            for host in [cluster.b, cluster.c] { try await host.start() }
            #expect(try await removal.code == 0)
            let counted = try await usage()
            // Setting a quota drops the counter, and the next read recounts.
            try await a.succeed("quota", "set", "default", "--vms", "50")
            #expect(try await usage() == counted && counted.contains(#""vms": 20"#), "\(counted)")
        }
    }
}
