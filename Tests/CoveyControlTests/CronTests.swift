import CoveyModel
import CoveyScheduler
import Foundation
import Testing

@Suite struct CronTests {
    private func runs(_ cron: String, in zone: String = "UTC", after start: String, count: Int) throws -> [String] {
        let schedule = try CronSchedule(TaskSchedule(cron: cron, timeZone: zone))
        let first = Timestamp(
            milliseconds: Int64(try Date("\(start):00Z", strategy: .iso8601).timeIntervalSince1970) * 1000)
        return sequence(first: first) { schedule.next(after: $0) }.dropFirst().prefix(count).map {
            String($0.description.prefix(16))
        }
    }

    @Test(
        "an expression means what crontab(5) says",
        arguments: [
            ("*/20 9-10 * * mon-fri", ["2027-01-04T09:00", "2027-01-04T09:20"]),
            ("@Monthly", ["2027-02-01T00:00", "2027-03-01T00:00"]),
            ("0 0 29 feb *", ["2028-02-29T00:00", "2032-02-29T00:00"]),
            ("0 0 5 * 7", ["2027-01-03T00:00", "2027-01-05T00:00"]),
            (" 5/30\t12  * * sat-sun ", ["2027-01-02T12:05", "2027-01-02T12:35"]),
            ("0 0 30 2 *", []),
        ])
    func fields(cron: String, expected: [String]) throws {
        #expect(try runs(cron, after: "2027-01-02T00:00", count: 2) == expected)
    }

    @Test("a daily run happens once on the days on which the clock changes")
    func daylightSaving() throws {
        #expect(
            try runs("30 2 * * *", in: "Europe/Berlin", after: "2027-03-27T00:00", count: 3)
                == ["2027-03-27T01:30", "2027-03-28T01:00", "2027-03-29T00:30"])
        #expect(
            try runs("30 2 * * *", in: "Europe/Berlin", after: "2027-10-30T12:00", count: 2)
                == ["2027-10-31T00:30", "2027-11-01T01:30"])
        #expect(
            try runs("@hourly", in: "Asia/Kolkata", after: "2027-01-01T00:00", count: 2) == [
                "2027-01-01T00:30", "2027-01-01T01:30",
            ])
    }

    @Test(
        "a bad expression is refused",
        arguments: [
            "", "* * * *", "60 * * * *", "* * 0 * *", "*/0 * * * *", "5-1 * * * *", "1,,2 * * * *", "@reboot",
            "* * * * x", "- * * * *",
        ])
    func refusals(cron: String) {
        #expect(throws: CoveyError.self) { try CronSchedule(TaskSchedule(cron: cron)) }
    }
}
