import CoveyModel
import CoveyStacks
import Testing

@Suite("A file declares the backup schedule of its stack", .timeLimit(.minutes(10)))
struct StackScheduleTests {
    private static let hourly: String = "backupEvery: 1h, backupKeep: 2"
    private static let drills: String = "\(hourly), backupVerifyEvery: 7d, backupVerifyCommand: test -e /a"

    private func file(_ keys: String, share: String = "/srv/a") throws -> Stack {
        let machines: String = "machines: {web: {image: x, shares: ['\(share):/a', '/srv/b:/b']}}"
        return try StackFile.read("{stack: s, \(machines), \(keys) }", path: "s")
    }

    private func applied(_ stack: Stack) throws -> AppliedStack {
        var state: AppliedStack = AppliedStack()
        state.values = try StackPlan(stack, there: []).applied { _ in true }
        return state
    }

    private func schedule() throws -> BackupSchedule {
        try BackupSchedule(store: "store", every: .seconds(3600), keep: 2, since: Timestamp(milliseconds: 0))
    }

    @Test("its step comes last, and a second plan has nothing to do")
    func order() throws {
        let stack: Stack = try file(Self.drills)
        let plan: StackPlan = try StackPlan(stack, there: [])
        #expect(plan.steps.map { "\($0.action) \($0.resource.id)" } == ["create machines/web", "change stack/s"])
        #expect(plan.steps.last?.resource.items("backupVerifyCommand") == ["test", "-e", "/a"])
        #expect(try StackPlan(stack, there: stack.resources, applied: applied(stack)).isDone)
        #expect(try StackFile.read(stack.text(), path: "again") == stack)
    }

    @Test(
        "a key that the file has lost is reset, and a value that was set by hand stays",
        arguments: [
            ("", hourly, "", [String]()),
            (drills, drills, "", ["backupEvery none"]),
            (drills, drills, hourly, ["backupVerifyEvery none"]),
            (hourly, "\(drills), backupKeepDaily: 7", hourly, []),
            ("\(hourly), backupKeepDaily: 7", "\(hourly), backupKeepDaily: 7", hourly, ["backupKeepDaily 0"]),
            (
                "\(hourly), backupExclude: /srv/a", "\(hourly), backupExclude: [/srv/a, /srv/b, /gone]", hourly,
                ["backupExclude /srv/b"]
            ),
            (
                hourly, "\(hourly), backupExclude: /srv/a", "\(hourly), backupInclude: /srv/a",
                ["backupInclude /srv/a", "backupExclude none"]
            ),
            (hourly, "", hourly, ["backupEvery 1h", "backupKeep 2"]),
        ] as [(String, String, String, [String])])
    func merge(_ last: String, _ present: String, _ new: String, _ expected: [String]) throws {
        let plan: StackPlan = try StackPlan(file(new), there: file(present).resources, applied: applied(file(last)))
        #expect(plan.steps.flatMap(\.differences).map { "\($0.field) \($0.to.shown)" } == expected)
    }

    @Test(
        "a schedule that the daemon would refuse has no plan",
        arguments: [
            ("backupKeepDaily: 7", "/srv/a", "without backupEvery"),
            ("\(hourly), backupKeepWeekly: 1001", "/srv/a", "not valid for backupKeepWeekly"),
            ("\(hourly), backupVerifyCommand: 'true'", "/srv/a", "without backupVerifyEvery"),
            ("\(drills), backupVerifyIn: db", "/srv/a", "no member db"),
            ("\(hourly), backupInclude: /srv/a/part", "/srv/a", "no mounted directory"),
            ("\(hourly), backupInclude: /srv/a, backupExclude: /srv/a", "/srv/a", "both included and excluded"),
            (hourly, "/home/ann", "only backed up if it is named"),
        ] as [(String, String, String)])
    func refusal(_ keys: String, _ share: String, _ expected: String) {
        let error: CoveyError? = #expect(throws: CoveyError.self) { try StackPlan(file(keys, share: share), there: []) }
        #expect(error?.message.contains(expected) == true)
    }

    @Test("a schedule of an earlier release stays as it is")
    func earlierRelease() throws {
        let stack: Stack = try file(Self.hourly, share: "/home/ann")
        var summary: StackSummary = StackSummary(name: "s", tenant: "default", kind: .stack)
        summary.backups = try schedule()
        let there: [StackResource] = stack.resources.filter { $0.kind != .stack } + [StackResource(summary)]
        #expect(try StackPlan(stack, there: there).isDone)
    }

    @Test("the names of a schedule are replaced only to remove one")
    func names() throws {
        var present: BackupSchedule = try schedule()
        present.directories = BackupScope(exclude: ["/srv/a"])
        func change(_ names: String) throws -> BackupScheduleChange? {
            try file("\(Self.hourly), backupExclude: [\(names)]").resources.last?
                .scheduleChange(from: present, keepsNames: false)
        }
        #expect(try change("/srv/a") == nil)
        #expect(try change("/srv/a, /srv/b")?.scope.exclude == ["/srv/b"])
        #expect(try change("/srv/a, /srv/b")?.replacesScope == false)
        #expect(try change("")?.replacesScope == true)
    }
}
