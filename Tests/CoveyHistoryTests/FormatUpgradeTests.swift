import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveySystem
import Glibc
import Logging
import Testing

@testable import CoveyCluster

@Suite("Migrations of a daemon's root", .timeLimit(.minutes(1)))
struct FormatUpgradeTests {
    private static let migrations = [
        FormatMigration(to: 3, files: ["vms/*/run.json": { $0 = ["n": $0["n"] == "1" ? "2" : $0["n"] ?? .null] }]),
        FormatMigration(to: 4, files: ["vms/*/run.json": { $0 = ["n": $0["n"] == "2" ? "3" : $0["n"] ?? .null] }]),
    ]
    private static let old = #"{"n":"1"}"#

    /// A root and a store of release 0.4.0.
    private struct Root {
        let path = "/tmp/cvy-formats-\(UInt32.random(in: .min ... .max))"
        let store = MemoryStore()
        let ids = IdentifierSource(time: wallClock)
        var state: String { "\(path)/state" }

        static func with(_ body: (Root) async throws -> Void) async throws {
            let root = Root()
            defer { try? removeTree(root.path) }
            try makeFolder(root.state)
            for (name, text) in [("a", old), ("b", old), ("damaged", "no JSON"), (".hidden", old)] {
                try makeFolder("\(root.path)/vms/\(name)")
                try writeFileAtomically("\(root.path)/vms/\(name)/run.json", Array(text.utf8), mode: 0o640)
            }
            try writeFileAtomically("\(root.path)/vms/file", [])
            try await root.put("meta/format", #"{"data":{"oldest":2,"program":"0.4.0"},"kind":"meta.format","v":1}"#)
            try await body(root)
        }

        func put(_ key: StoreKey, _ text: String) async throws {
            _ = try await store.transact(Transaction(success: [.put(key, Array(text.utf8))]))
        }

        func upgrade(_ faults: FaultPoints = FaultPoints()) -> FormatUpgrade {
            var logger = Logger(label: "test")
            logger.logLevel = .warning
            return FormatUpgrade(
                store, isShared: true, state: state,
                identity: Identity(node: ids.next(), instance: InstanceID(random: 1)), migrations: migrations,
                faults: faults, now: wallClock, pool: BlockingPool(), logger: logger)
        }

        func files() throws -> [String] {
            try ["a", "b", "damaged", ".hidden"].map { try readText("\(path)/vms/\($0)/run.json") }
        }
    }

    private static let wallClock: @Sendable () -> Timestamp = { Timestamp(milliseconds: Int64(time(nil)) * 1000) }
    private let migrated = [#"{"n":"3"}"#, #"{"n":"3"}"#, "no JSON", old]

    @Test("after a kill at any step, a repeat converts every file, and the copies are the old ones")
    func kills() async throws {
        var kills = 0
        var isFinished = false
        while !isFinished {
            try await Root.with { root in
                let remaining = Guarded(kills + 1)
                let faults = FaultPoints { point in
                    remaining.use { $0 -= 1 }
                    if remaining.use({ $0 }) == 0 { throw FaultInjected(point: point) }
                }
                do {
                    try await root.upgrade(faults).run()
                    isFinished = true
                } catch is FaultInjected { kills += 1 }
                try await root.upgrade().run()
                #expect(try root.files() == migrated && FileFacts("\(root.path)/vms/a/run.json").mode == 0o640)
                #expect(try readText("\(root.state)/old-formats/root-2/vms/b/run.json") == Self.old)
                var copy = BackupSummary()
                try copy.take(try readFile("\(root.state)/old-formats/store-2.backup"))
                try copy.finish()
                #expect(copy.header?.format == 2 && copy.header?.node != nil)

                // They run once.
                try writeFileAtomically("\(root.path)/vms/a/run.json", Array(Self.old.utf8))
                try await root.upgrade().run()
                #expect(try root.files()[0] == Self.old)
            }
        }
        // Five steps of the store, and five for each migration of the root.
        #expect(kills == 15)
    }

    @Test("the root waits for the last node's upgrade, and is then converted by a restart")
    func cluster() async throws {
        try await Root.with { root in
            try await root.put("nodes/other", #"{"data":{"status":{"features":[]}}}"#)
            let upgrade = root.upgrade()
            try await upgrade.run()
            async let restart: Void = upgrade.waitForRestart()
            #expect(try root.files()[0] == Self.old && listFolder(root.state).isEmpty)
            try await root.put("nodes/other", #"{"data":{"status":{"features":["format-3","format-4"]}}}"#)
            try await restart
            #expect(try root.files()[0] == Self.old)
            try await upgrade.run()
            #expect(try root.files() == migrated)
        }
    }

    @Test("only root can read the copies, which expire after seven days")
    func copies() async throws {
        try await Root.with { root in
            try await root.upgrade().run()
            let directory = "\(root.state)/old-formats"
            #expect(try FileFacts(directory).mode == 0o700 && FileFacts("\(directory)/store-2.backup").mode == 0o600)
            for (days, left) in [(6, ["root-2", "root-3", "store-2.backup"]), (8, [])] {
                try OldFormats(state: root.state).expire(at: Self.wallClock().advanced(by: .seconds(days * 86400)))
                #expect(try listFolder(directory).sorted() == left)
            }
        }
    }

    @Test("whatever locks the root of a newer program is refused")
    func newer() async throws {
        try await Root.with { root in
            try writeFileAtomically("\(root.state)/format.json", Array(#"{"format":999,"program":"9.0.0"}"#.utf8))
            let refusal = await #expect(throws: CoveyError.self) { try await RootLock(root.state) }
            #expect(refusal?.code == .unsupported && refusal?.message.contains("require Covey 9.0.0") == true)
        }
    }
}
