import CoveyHistories
import CoveyModel
import Testing

// A stack file declares the schedule of its stack.
extension HistoryTests {
    @Test("apply sets, keeps and resets the schedule of a stack, and leaves what was set by hand")
    func declaredStackSchedule() async throws {
        try await Scenario.with { scenario in
            func file(_ keys: [String]) -> String {
                let lines: [String] = ["stack: shop", "machines: {db: {image: img, memory: 128M, disk: 32M}}"]
                return (lines + keys).joined(separator: "\n")
            }
            func schedule() async throws -> BackupSchedule? {
                let stacks: [StackSummary] = try await scenario.list("stack ls")
                return stacks.first?.backups
            }
            let hourly: [String] = ["backupEvery: 1h", "backupKeep: 2"]
            let full: String = file(hourly + ["backupKeepDaily: 7"])
            #expect(try await scenario.apply(file(hourly + ["backupStore: x"]), exits: 3).contains("backup store x"))
            #expect(try await scenario.apply(file(hourly + ["backupExclude: a"]), exits: 2).contains("no mounted"))
            #expect(try await scenario.apply(full, "--dry-run").contains("backupEvery: none -> 1h"))
            #expect(try await scenario.records.machines.isEmpty)

            try await scenario.apply(full)
            #expect(try await schedule()?.keepDaily == 7)
            try await scenario.until("a backup") { _ in try await !scenario.backups("--stack shop").isEmpty }
            try await scenario.covey("backup schedule --stack shop --keep-weekly 4")
            #expect(try await !scenario.apply(full).contains("->"))
            #expect(try await scenario.covey("export --stack shop").contains("\nbackupKeepWeekly: 4"))

            try await scenario.apply(file(hourly))
            let reset: BackupSchedule = try #require(try await schedule())
            #expect(reset.keepDaily == nil && reset.keepWeekly == 4)
            try await scenario.apply(file([]))
            #expect(try await schedule() == nil)

            try await scenario.covey("backup schedule --stack shop --every 1h --keep 2")
            try await scenario.apply(file([]))
            #expect(try await schedule()?.keep == 2)
        }
    }
}
