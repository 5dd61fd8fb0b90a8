import CoveyModel
import CoveyTesting
import Testing

@Suite struct BackupRetentionTests {
    private static let day: Int64 = 86_400_000
    /// A Monday.
    private static let start: Int64 = 4 * day + 2800 * 7 * day

    private static func id<Subject>(_ milliseconds: Int64, _ number: Int = 0) -> Identifier<Subject> {
        Identifier(time: Timestamp(milliseconds: milliseconds), random: (0, UInt64(number)))
    }

    private func backup(at offset: Int64, of series: BackupSeries, holding holds: [BackupItem] = []) -> Backup {
        let id: BackupID = Self.id(Self.start + offset, Int(series.low & 0xFF))
        var backup = Backup(
            id: id, StackBackupPart(name: "shop", backup: id, series: series, role: .whole), store: "s", tenant: "t",
            takenAt: Timestamp(milliseconds: Self.start + offset), size: ByteCount(1))
        backup.scheduled = true
        backup.holds = holds
        return backup
    }

    @Test("days and weeks keep their last backup, and a complete one before an incomplete one")
    func calendar() {
        let series: BackupSeries = Self.id(0)
        var all = (0..<60).map { backup(at: Int64($0) * Self.day / 4, of: series) }
        all[55].lacks = [BackupItem(.vm, "db")]
        let expired = BackupRetention(last: 2, daily: 3, weekly: 3).expired(in: all, after: all[59])
        #expect(all.indices.filter { !expired.contains(all[$0].id) } == [27, 51, 54, 58, 59])
    }

    @Test(
        "whatever a series has held stays, and no more stays than the rules explain",
        arguments: 1...200 as ClosedRange<UInt64>)
    func property(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let series: BackupSeries = Self.id(0)
        let items = [
            BackupItem(.vm, "db"), BackupItem(.service, "web"), BackupItem(.volume, "data", id: "1"),
            BackupItem(.volume, "data", id: "2"), BackupItem(.directory, "/srv", id: "a"),
            BackupItem(.directory, "/srv", id: "b"),
        ]
        let rule = BackupRetention(
            last: .random(in: 1...4, using: &random), daily: .random(in: 0...4, using: &random),
            weekly: .random(in: 0...3, using: &random))
        var made: [Backup] = []
        var stored: [Backup] = []
        var now: Int64 = 0
        var present = items
        for _ in 0..<60 {
            now += .random(in: 1...(Self.day * 2 / 3), using: &random)
            if Int.random(in: 0..<6, using: &random) == 0 { present = items.filter { _ in .random(using: &random) } }
            var newest = backup(at: now, of: series, holding: present)
            newest.scheduled = Int.random(in: 0..<10, using: &random) > 0
            stored.append(newest)
            made.append(newest)
            guard newest.scheduled else { continue }
            let expired = rule.expired(in: stored.shuffled(using: &random), after: newest)
            stored.removeAll { expired.contains($0.id) }

            let scheduled = made.filter(\.scheduled)
            func lastOfEach(_ count: Int, _ length: Int64) -> [Backup] {
                let periods = Dictionary(grouping: scheduled) { ($0.takenAt.milliseconds - Self.start) / length }
                return periods.keys.sorted().suffix(count).compactMap { periods[$0]?.last }
            }
            let holders = items.compactMap { item in scheduled.last { $0.holds.contains(item) } }
            let wanted: [[Backup]] = [
                made.filter { !$0.scheduled }, Array(scheduled.suffix(rule.last)), holders,
                lastOfEach(rule.daily, Self.day), lastOfEach(rule.weekly, 7 * Self.day),
            ]
            #expect(Set(stored.map(\.id)) == Set(wanted.joined().map(\.id)))
            #expect(rule.expired(in: stored, after: newest).isEmpty)
            #expect(Set(BackupRetention.held(in: stored).keys) == Set(holders.map(\.id)).subtracting([newest.id]))
        }
    }

    @Test("a restore follows its parent, unless that has continued beside it")
    func lineage() {
        let original: BackupSeries = Self.id(Self.start, 1)
        let restored: BackupSeries = Self.id(Self.start + 15, 2)
        let parent = backup(at: 10, of: original)
        let later = backup(at: 20, of: original)
        var child = backup(at: 30, of: restored)
        child.stack?.lineage = BackupLineage(restoring: parent, over: nil, at: child.takenAt)
        #expect([parent, child].heads == [child])
        #expect([parent, later, child].heads == [later, child] && [later, child].heads == [later, child])
        // It has taken the original's place.
        child.stack?.lineage = BackupLineage(restoring: parent, over: StackSpec(series: original), at: child.takenAt)
        #expect([parent, later, child].heads == [child])
        // A new stack with the name, which began after the first had ended, or beside it.
        let fresh = backup(at: 40, of: Self.id(Self.start + 15, 3))
        #expect([parent, fresh].heads == [fresh] && [later, fresh].heads == [later, fresh])
    }

    @Test(
        "the root, homes, their dot-directories and Covey's own have to be named",
        arguments: [
            ("/", true), ("/home", true), ("/home/ann", true), ("/home/ann/.ssh", true), ("/root/.config/app", true),
            ("/srv/users", true), ("/srv/users/ann/.aws", true), ("/var/lib", true), ("/var/lib/covey/volumes", true),
            ("/home/ann/shop/.data", false), ("/srv/users/ann/shop", false), ("/var/lib/covey-data", false),
        ])
    func sensitivity(path: String, isSensitive: Bool) {
        let reason = BackupScope.sensitivity(of: path, home: "/srv/users/ann", own: ["/var/lib/covey": "Covey's"])
        #expect((reason != nil) == isSensitive)
    }

    @Test("a schedule keeps what a change omits, and an old one needs every directory named until it is set again")
    func change() throws {
        let now = Timestamp(milliseconds: 0)
        let old = try BackupSchedule(store: "s", every: .seconds(60), keep: 3, since: now)
        var change = BackupScheduleChange()
        change.scope.include = ["/a"]
        change.keepDaily = 7
        let named = try change.applied(to: old, in: "s", at: now)
        #expect(old.scope.needsNames && named.scope.needsNames && named.keep == 3)
        let again = try BackupScheduleChange(every: .seconds(120), keep: 2).applied(to: named, in: "s", at: now)
        #expect(!again.scope.needsNames && again.scope.include == ["/a"] && again.keepDaily == 7)
    }
}
