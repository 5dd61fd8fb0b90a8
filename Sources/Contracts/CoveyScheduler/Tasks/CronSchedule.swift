package import CoveyModel
internal import Foundation

/// The instants that a cron expression means in a time zone.
///
/// Daylight saving time is treated as by cron(8): a run at a fixed hour that the clock skips happens right after the
/// change, and one that the clock repeats happens once.
package struct CronSchedule: Sendable {
    private static let nicknames = [
        "@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
        "@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
    ]
    private static let remedy =
        "write MINUTE HOUR DAY MONTH WEEKDAY in quotes, such as '*/15 9-17 * * mon-fri', or @hourly or @daily"

    private let minutes, hours, days, months, weekdays: Set<Int>
    /// Whether both the day and the weekday are restricted, so that either suffices.
    private let isEitherDay: Bool
    private let zone: TimeZone

    /// Errors: ``ErrorCode/invalid``.
    package init(_ schedule: TaskSchedule) throws(CoveyError) {
        let text = schedule.cron.lowercased().split(whereSeparator: \.isWhitespace).joined(separator: " ")
        let fields = (Self.nicknames[text] ?? text).split(separator: " ")
        guard fields.count == 5, text.utf8.count <= 256 else {
            throw CoveyError(
                .invalid, "the cron expression \"\(text.prefix(64))\" does not have five fields", remedy: Self.remedy)
        }
        minutes = try Self.values(fields[0], "minute", 0...59)
        hours = try Self.values(fields[1], "hour", 0...23)
        days = try Self.values(fields[2], "day", 1...31)
        months = try Self.values(fields[3], "month", 1...12, names: "jan feb mar apr may jun jul aug sep oct nov dec")
        weekdays = Set(
            try Self.values(fields[4], "weekday", 0...7, names: "sun mon tue wed thu fri sat").map { $0 % 7 })
        isEitherDay = !fields[2].hasPrefix("*") && !fields[4].hasPrefix("*")
        guard let zone = TimeZone(identifier: schedule.timeZone) else {
            throw CoveyError(
                .invalid, "\"\(schedule.timeZone.prefix(64))\" is not a known time zone",
                remedy: "use a name such as UTC or Europe/Berlin")
        }
        self.zone = zone
    }

    private static func values(_ field: Substring, _ name: String, _ range: ClosedRange<Int>, names: String = "")
        throws(CoveyError) -> Set<Int>
    {
        func number(_ word: Substring) -> Int? {
            (Int(word) ?? names.split(separator: " ").firstIndex(of: word).map { $0 + range.lowerBound })
                .flatMap { range.contains($0) ? $0 : nil }
        }
        var found: Set<Int> = []
        for item in field.split(separator: ",", omittingEmptySubsequences: false) {
            let parts = item.split(separator: "/", omittingEmptySubsequences: false)
            let ends = parts[0].split(separator: "-", omittingEmptySubsequences: false)
            let isOpen = parts[0] == "*" || ends.count == 1 && parts.count == 2
            var last = isOpen ? range.upperBound : ends.last.flatMap(number)
            // As in mon-sun.
            if name == "weekday", ends.count == 2, last == 0, number(ends[0]) != 0 { last = 7 }
            guard parts.count <= 2, ends.count <= 2, let first = parts[0] == "*" ? range.lowerBound : number(ends[0]),
                let last, first <= last, let step = parts.count == 2 ? Int(parts[1]) : 1,
                (1...range.upperBound + 1).contains(step)
            else {
                throw CoveyError(
                    .invalid,
                    "\"\(item)\" is not a valid \(name) (\(range.lowerBound) to \(range.upperBound)) of a cron expression",
                    remedy: remedy)
            }
            found.formUnion(stride(from: first, through: last, by: step))
        }
        return found
    }

    /// The first run after an instant; nil if there is none within nine years, as for 30 February.
    package func next(after instant: Timestamp) -> Timestamp? {
        let start = Int(instant.milliseconds / 60000) + 1
        var minute = start
        while minute < start + 9 * 366 * 1440 {
            let (now, before) = (offset(minute), offset(minute - 1))
            if hours.count < 24, now > before, (minute + before..<minute + now).contains(where: matches) { break }
            if matches(minute + now), hours.count == 24 || !isRepeated(minute) { break }
            minute += matchesHour(minute + now) ? 1 : 60 - (minute + now) % 60
        }
        return minute < start + 9 * 366 * 1440 ? Timestamp(milliseconds: Int64(minute) * 60000) : nil
    }

    /// In minutes east of UTC, at a minute since 1970.
    private func offset(_ minute: Int) -> Int {
        zone.secondsFromGMT(for: Date(timeIntervalSince1970: Double(minute) * 60)) / 60
    }

    private func isRepeated(_ minute: Int) -> Bool {
        let setBack = offset(minute - 180) - offset(minute)
        return setBack > 0 && offset(minute - setBack) != offset(minute)
    }

    private func matches(_ local: Int) -> Bool { minutes.contains(local % 60) && matchesHour(local) }

    private func matchesHour(_ local: Int) -> Bool {
        guard hours.contains(local / 60 % 24) else { return false }
        var (seconds, date) = (local * 60, tm())
        gmtime_r(&seconds, &date)
        let (isDay, isWeekday) = (days.contains(Int(date.tm_mday)), weekdays.contains(Int(date.tm_wday)))
        return months.contains(Int(date.tm_mon) + 1) && (isEitherDay ? isDay || isWeekday : isDay && isWeekday)
    }
}
