import Glibc
import Testing

@Suite("A root is moved", .tags(.machine), SoftwareScope())
struct LongMovedRootTests {
    @Test("PostgreSQL, its fork and its snapshot have their rows under another root")
    func movedRoot() async throws {
        let fixture = try #require(SoftwareScope.current)
        let old = fixture.host
        try await old.succeed(
            "run", "-d", "--name", "db", "-e", "POSTGRES_PASSWORD=x", "\(fixture.registry)/postgres",
            limit: .seconds(600))
        try await query("create table t as select 1 as n", in: "db", on: old)
        try await old.succeed("snapshot", "create", "db", "one-row")
        try await query("insert into t values (2)", in: "db", on: old)
        try await old.succeed("fork", "db")
        try await query("insert into t values (4)", in: "db-1", on: old)
        try await old.succeed("stop", "db")
        try await old.succeed("vm", "suspend", "db-1")
        try await old.stopDaemon()
        for pid in try old.guards() { kill(pid, SIGTERM) }
        try await eventually("the guard has ended") { try old.guards().isEmpty }

        try await TestHost.with(in: fixture.network, store: .given, start: false) { new in
            try await runScript(#"rm -r "$2"; mv "$1" "$2""#, old.root, new.root)
            try await new.start()
            try await new.succeed("start", "db")
            try await new.succeed("vm", "resume", "db-1")
            #expect(try await query("select sum(n) from t", in: "db", on: new) == "3\n")
            #expect(try await query("select sum(n) from t", in: "db-1", on: new) == "7\n")
            try await new.succeed("rm", "-f", "db-1")
            try await new.succeed("stop", "db")
            try await new.succeed("snapshot", "restore", "--force", "one-row")
            #expect(try await query("select sum(n) from t", in: "db", on: new) == "1\n")
            try await new.succeed("snapshot", "rm", "one-row")
        }
    }

    @discardableResult
    private func query(_ sql: String, in vm: String, on host: TestHost) async throws -> String {
        let psql = ["exec", vm, "--", "psql", "postgres://postgres:x@127.0.0.1", "-qAtc"]
        try await eventually("PostgreSQL responds", within: .seconds(300)) {
            try await host.run(psql + ["select 1"]).code == 0
        }
        let outcome = try await host.run(psql + [sql])
        try #require(outcome.code == 0, "\(outcome)")
        return outcome.text
    }
}
