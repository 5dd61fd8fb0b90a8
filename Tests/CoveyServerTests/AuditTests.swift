import CoveyClient
import CoveyModel
import CoveySystem
import Glibc
import Logging
import Testing

@testable import CoveyServer

@Suite(.timeLimit(.minutes(5))) struct AuditTests {
    private static let now = Timestamp(milliseconds: 1_700_000_000_000)

    private struct Directory {
        let path = "/tmp/cvy-audit-\(UInt64.random(in: .min ... .max))"
        var files: AuditFiles { AuditFiles(directory: path) }

        func open(anchor: AuditHead? = nil) throws -> AuditLog {
            AuditLog(
                directory: path, node: "a", anchor: anchor, limits: (2000, 4), now: { AuditTests.now },
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        }

        func head() throws -> AuditHead? { files.lines(try #require(files.list().last)).last??.head }

        func edit(_ first: Int64?, _ change: (inout [String]) -> Void) throws {
            let path = files.path(try #require(first))
            var lines = try readText(path).split(separator: "\n").map(String.init)
            change(&lines)
            try writeFileAtomically(path, Array(lines.map { $0 + "\n" }.joined().utf8))
        }
    }

    private func fill(_ log: AuditLog, _ count: Int, subject: String = "uid:0") async {
        for _ in 0..<count {
            await log.record(
                AuditEntry(time: Self.now, subject: subject, source: "socket", method: "A/B", result: "ok"))
        }
    }

    @Test("changes are recorded with their results, reads are not, and no secret is")
    func calls() async throws {
        try await TestServer.with { test in
            try await test.call { client in
                _ = try await client.tenants.create("ci")
                _ = try await client.tenants.list()
                #expect(await failure { try await client.tenants.setQuota(of: "typo", [.vms: 1]) }?.code == .notFound)
                #expect(await failure { try await client.tenants.delete("default") }?.code == .conflict)
                _ = await failure { try await client.cluster.join(advertise: "192.0.2.1", token: "s3cret", peers: []) }
                let entries = try await client.audit.list(AuditFilter()).entries
                #expect(
                    entries.prefix(3).map { "\($0.method) \($0.resource ?? "") \($0.result)" } == [
                        "Tenants/Create ci ok", "Tenants/SetQuota typo \(ErrorCode.notFound.rawValue)",
                        "Tenants/Delete default conflict",
                    ])
                #expect(
                    entries.count == 4
                        && entries.allSatisfy { $0.subject == "uid:\(getuid())" && $0.source == "socket" })
                #expect(try await client.audit.verify() == [AuditVerdict(node: "a", entries: 8, problems: [])])
            }
            #expect(try !readText("\(parentFolder(test.settings.socket))/audit/000000000001.jsonl").contains("s3cret"))
        }
    }

    @Test("the log rotates, and stays intact over restarts and a torn last line")
    func rotation() async throws {
        let directory = Directory()
        defer { try? removeTree(directory.path) }
        await fill(try directory.open(), 30)
        let anchor = try directory.head()
        await fill(try directory.open(anchor: anchor), 12)
        let last = directory.files.path(try #require(directory.files.list().last))
        try writeFileAtomically(last, try readFile(last) + Array(#"{"hash":"12"#.utf8))
        let log = try directory.open(anchor: anchor)
        await fill(log, 1, subject: "uid:7\n\u{1B}")
        #expect(try await log.verify().problems == [])
        #expect(try directory.files.list().count == 4 && directory.files.list().first != 1)
        var filter = AuditFilter()
        filter.limit = 1
        #expect(try await log.entries(filter).map(\.subject) == ["uid:7\n\u{1B}"])
    }

    @Test("a busy tenant evicts only its own entries, also with denied calls into another", arguments: [false, true])
    func shares(isDenied: Bool) async throws {
        let directory = Directory()
        defer { try? removeTree(directory.path) }
        let log = try directory.open()
        var quiet = AuditEntry(time: Self.now, subject: "token:quiet/a", source: "x", method: "A/B", result: "ok")
        quiet.tenant = "quiet"
        for _ in 0..<3 { await log.record(quiet) }
        var busy = quiet
        busy.subject = "token:busy/a"
        if isDenied {
            busy.result = ErrorCode.denied.rawValue
            busy.callerTenant = "busy"
        } else {
            busy.tenant = "busy"
        }
        for _ in 0..<100 { await log.record(busy) }

        var filter = AuditFilter()
        filter.tenant = "quiet"
        #expect(try await log.entries(filter).filter { $0.subject == quiet.subject }.map(\.sequence) == [1, 2, 3])
        filter.tenant = "busy"
        #expect(try await log.entries(filter).count < 50)
        #expect(try await log.verify().problems == [])

        let shares = directory.files.shares
        let names = try shares.list().filter { $0.hasPrefix("quiet.") }
        let name = try #require(names.first)
        let path = "\(shares.directory)/\(name)"
        try writeFileAtomically(path, [])
        #expect(try await log.verify().problems == ["\(path) was modified"])
        try removeFile(path)
        #expect(try await log.verify().problems.count == 1)
    }

    @Test(
        "damage is found, also after a restart and further entries",
        arguments: [
            ("edit", "was modified"), ("garbage", "cannot be read"), ("gap", "is missing"), ("truncation", "missing"),
            ("oldest file", "are missing"), ("everything", "are missing"), ("rewrite", "were replaced"),
            ("directory", "cannot be read"), ("huge", "cannot be read"),
        ])
    func damage(kind: String, finding: String) async throws {
        let directory = Directory()
        defer { try? removeTree(directory.path) }
        let running = try directory.open()
        await fill(running, 17)
        let (anchor, files) = (try directory.head(), try directory.files.list())
        switch kind {
        case "edit": try directory.edit(files.first) { $0[1] = $0[1].replacing("uid:0", with: "uid:1") }
        case "garbage": try directory.edit(files.first) { $0.insert("x", at: 1) }
        case "gap": try directory.edit(files.first) { $0.remove(at: 1) }
        case "truncation": try directory.edit(files.last) { $0.removeLast() }
        case "oldest file": try removeFile(directory.files.path(files[0]))
        case "directory", "huge":
            let path = directory.files.path(try #require(files.last))
            try removeFile(path)
            if kind == "huge" { try writeFileAtomically(path, []) } else { try makeFolder(path) }
            #expect(kind != "huge" || truncate(path, 2 << 30) == 0)
        case "everything": try removeTree(directory.path)
        default:
            try removeTree(directory.path)
            await fill(try directory.open(), 17, subject: "uid:1")
        }
        #expect(try await running.verify().problems.contains { $0.contains(finding) })
        let restarted = try directory.open(anchor: anchor)
        await fill(restarted, 1)
        #expect(try await restarted.verify().problems.contains { $0.contains(finding) })
        #expect(try directory.head()?.sequence ?? 0 > anchor?.sequence ?? 0)
    }

    @Test("a log that cannot be written stops nothing, and the loss shows")
    func unwritable() async throws {
        let directory = Directory()
        defer { try? removeTree(directory.path) }
        try writeFileAtomically(directory.path, [])
        let log = try directory.open()
        await fill(log, 2)
        try removeFile(directory.path)
        await fill(log, 1)
        #expect(try await log.verify().problems == ["entries 1 to 2 are missing"])
    }
}
