internal import CoveyModel
internal import CoveyTesting
internal import Synchronization
internal import Testing

@testable internal import CoveyRepositories

@Suite("Migrations of the store", .timeLimit(.minutes(1)))
struct StoreMigratorTests {
    private struct Killed: Error {}

    /// The second one finds its records only if the first has moved them.
    private static let moves = [
        FormatMigration(
            to: 3,
            records: { records in
                for key in records.keys(matching: "old/*") {
                    records["new/\(key.dropFirst(4))"] = records[key]
                    records[key] = nil
                }
            }),
        FormatMigration(
            to: 4,
            records: { records in
                for key in records.keys(matching: "new/*") { records[key]?.setMember("seen", to: .bool(true)) }
            }),
    ]

    private func oldStore(format: Int = 2) async throws -> MemoryStore {
        let store = MemoryStore()
        try await mark(store, format: format)
        for key: StoreKey in ["old/a", "old/b"] { try await store.put(key, #"{"n":1}"#) }
        try await store.put("old/damaged", "no JSON")
        return store
    }

    private func mark(_ store: MemoryStore, format: Int) async throws {
        try await store.put(
            "meta/format", #"{"data":{"oldest":\#(format),"program":"0.4.0"},"kind":"meta.format","v":1}"#)
    }

    private func contents(_ store: MemoryStore) async throws -> [String] {
        try await store.list("").entries.filter { !$0.key.hasPrefix("meta/") }.map { "\($0.key) \($0.text)" }
    }

    private func migrator(
        _ store: any Store, _ migrations: [FormatMigration] = moves, local: NodeID? = nil,
        reach: @escaping @Sendable (String) throws -> Void = { _ in }
    ) -> StoreMigrator {
        StoreMigrator(
            store, local: local, isShared: true, migrations: migrations, now: { Timestamp(milliseconds: 0) },
            reach: reach)
    }

    private let migrated = [#"new/a {"n":1,"seen":true}"#, #"new/b {"n":1,"seen":true}"#, "old/damaged no JSON"]

    @Test("the formats count up from that of a cluster, and a new store has the last one")
    func order() async throws {
        #expect(FormatMigration.all.map(\.format) == Array(3...StoreFormat.current))
        let fixture = try await Fixture()
        try await fixture.repositories.nodes.formCluster(id: "c")
        let format = try await migrator(fixture.store, FormatMigration.all).run { _ in Issue.record("it was copied") }
        #expect(format == StoreFormat.current)
    }

    @Test("they run in order and once, and leave what is not JSON", arguments: [1, 2])
    func once(format: Int) async throws {
        let store = try await oldStore(format: format)
        var copies: [Int] = []
        #expect(try await migrator(store).run { copies.append($0.header.format) } == 4)
        #expect(try await contents(store) == migrated)
        try await store.put("old/late", "{}")
        let revision = try await store.currentRevision()
        #expect(try await migrator(store).run { copies.append($0.header.format) } == 4)
        #expect(try await store.currentRevision() == revision && copies == [format])
    }

    @Test(
        "after a kill at any step, the copy is of the old store, older programs refuse any change, and a repeat finishes"
    )
    func kills() async throws {
        var kills = 0
        while true {
            let store = try await oldStore()
            let before = try await contents(store)
            var copy: [String] = []
            func keep(_ snapshot: StoreSnapshot) async throws {
                copy = []
                try await snapshot.pages { page in
                    copy += page.filter { !$0.key.hasPrefix("meta/") }.map { "\($0.key) \($0.text)" }
                }
            }
            let remaining = Atomic(kills)
            let dying = migrator(store) { _ in
                if remaining.subtract(1, ordering: .relaxed).oldValue == 0 { throw Killed() }
            }
            do {
                try await dying.run(keepCopy: keep)
                break
            } catch is Killed { kills += 1 }
            if try await contents(store) != before {
                let refusal = await #expect(throws: CoveyError.self) { try await migrator(store, []).run { _ in } }
                #expect(refusal?.message.hasPrefix("the store requires Covey \(CoveyVersion.current)") == true)
            }
            #expect(try await migrator(store).run(keepCopy: keep) == 4)
            #expect(try await contents(store) == migrated && copy == before, "kill \(kills)")
        }
        // The copy, four marks, four writes and two deletions.
        #expect(kills == 11)
    }

    @Test("nothing changes if the copy cannot be kept")
    func withoutCopy() async throws {
        let store = try await oldStore()
        let revision = try await store.currentRevision()
        await #expect(throws: Killed.self) { try await migrator(store).run { _ in throw Killed() } }
        #expect(try await store.currentRevision() == revision)
    }

    @Test("a record that another daemon writes meanwhile is converted, and not overwritten")
    func concurrentWrite() async throws {
        let store = try await oldStore()
        #expect(try await migrator(Overtaken(base: store)).run { _ in } == 4)
        #expect(try await contents(store) == [#"new/a {"n":2,"seen":true}"#] + migrated.dropFirst())
    }

    @Test("a shared store gets only the formats that every other node knows")
    func cluster() async throws {
        let fixture = try await Fixture(store: try await oldStore())
        func report(_ node: NodeID, _ features: String) async throws {
            try await fixture.store.put(KeySpace.node(node), #"{"data":{"status":{"features":[\#(features)]}}}"#)
        }
        let other = NodeID(time: fixture.time.now(), random: (3, 4))
        try await report(fixture.node, "")
        for (features, format) in [("", 2), (#""format-3""#, 3), (#""format-3","format-4""#, 4)] {
            try await report(other, features)
            #expect(try await migrator(fixture.store, local: fixture.node).run { _ in } == format)
            #expect(try await (fixture.store.get("old/a") != nil) == (format == 2))
        }
    }

    @Test("tenants get their records, and containers lose their implied node; a repeat changes nothing")
    func released() async throws {
        let fixture = try await Fixture()
        let tenant = try Tenant("ci")
        var spec = MachineSpec(image: "x")
        spec.placement = Placement()
        spec.placement?.node = "a"
        var machines: [VirtualMachine] = []
        for (name, labels) in [("container", ["covey.docker": ""]), ("vm", [:])] {
            let created = try await fixture.machines.create(
                tenant, name: name, labels: labels, spec: spec, node: nil, requestID: name)
            machines.append(created.machine)
        }
        _ = try await fixture.store.transact(Transaction(success: [.delete("tenant/ci")]))
        var results: [[String]] = []
        for _ in 0..<2 {
            try await mark(fixture.store, format: 1)
            try await migrator(fixture.store, FormatMigration.all).run { _ in }
            results.append(try await contents(fixture.store))
        }
        #expect(results[0] == results[1])
        #expect(try await fixture.repositories.tenants.get(tenant).metadata.createdAt == machines[0].metadata.createdAt)
        #expect(try await !fixture.machines.get(machines[0].metadata.id).isPinned)
        #expect(try await fixture.machines.get(machines[1].metadata.id).isPinned)

        struct Manifest: Codable {
            var machine: VirtualMachine
            var machines: [StackManifest.Entry<VirtualMachine>]
        }
        let written = Manifest(machine: machines[0], machines: machines.map { .init($0, part: nil) })
        let read = try FormatMigration.decode(Manifest.self, manifest: RecordCoding.encode(written))
        #expect(!read.machine.isPinned && read.machines.map(\.resource.isPinned) == [false, true])
    }
}

/// Changes `old/a` just before a migration first deletes it.
private final class Overtaken: StoreWrapper {
    let base: any Store
    private let hasWritten = Atomic(false)

    init(base: any Store) { self.base = base }

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        if transaction.success == [.delete("old/a")], !hasWritten.exchange(true, ordering: .relaxed) {
            _ = try await base.transact(Transaction(success: [.put("old/a", Array(#"{"n":2}"#.utf8))]))
        }
        return try await base.transact(transaction)
    }
}
