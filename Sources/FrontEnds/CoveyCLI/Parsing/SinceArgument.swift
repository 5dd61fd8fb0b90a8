internal import ArgumentParser
internal import CoveyModel
internal import Glibc

/// The value of `--since`: an age, an RFC 3339 time, a date, or seconds since 1970.
enum SinceArgument: ExpressibleByArgument, Equatable, Sendable {
    case age(Duration)
    case time(Timestamp)

    /// The help of the option.
    static var help: ArgumentHelp { "Show only entries since an age or a time, such as 10m or 2026-01-02T15:04:05Z." }

    init?(argument: String) {
        if let age = Duration(text: argument) {
            self = .age(age)
        } else if let seconds = Int64(argument) {
            // A small number is an age that lacks its unit.
            guard (100_000_000..<100_000_000_000).contains(seconds) else { return nil }
            self = .time(Timestamp(milliseconds: seconds * 1000))
        } else {
            guard let time = SinceArgument.time(argument) else { return nil }
            self = .time(time)
        }
    }

    /// The earliest time to show.
    func start(now: Timestamp) -> Timestamp {
        switch self {
        case .age(let age): Timestamp(milliseconds: now.milliseconds - age.wholeMilliseconds)
        case .time(let time): time
        }
    }

    /// Reads `DATE[THH:MM[:SS]][Z|±HH:MM]`. As in Docker, a time without a zone is local.
    private static func time(_ text: String) -> Timestamp? {
        let upper = text.uppercased()
        let rest = upper.dropFirst(10)
        guard rest.isEmpty || rest.first == "T" || rest.first == " " else { return nil }
        let clock = rest.dropFirst().prefix { !"Z+-".contains($0) }
        let zone = rest.dropFirst(clock.count + 1)
        let padding = clock.isEmpty ? "00:00:00" : clock.count == 5 ? ":00" : ""
        guard let utc = Timestamp("\(upper.prefix(10))T\(clock)\(padding)Z"),
            let offset = zone.isEmpty ? localOffset(at: utc) : offset(of: zone)
        else { return nil }
        return Timestamp(milliseconds: utc.milliseconds - Int64(offset) * 1000)
    }

    /// Seconds east of UTC.
    private static func offset(of zone: Substring) -> Int? {
        if zone == "Z" { return 0 }
        let digits = zone.dropFirst().filter { $0 != ":" }
        guard zone.first != "Z", digits.count == 4, let number = UInt(digits), number < 2400, number % 100 < 60
        else { return nil }
        return (zone.first == "-" ? -60 : 60) * Int(number / 100 * 60 + number % 100)
    }

    /// Seconds east of UTC when the local clock shows `reading`.
    private static func localOffset(at reading: Timestamp) -> Int? {
        var seconds = time_t(reading.milliseconds / 1000)
        var fields = tm()
        guard gmtime_r(&seconds, &fields) != nil else { return nil }
        fields.tm_isdst = -1
        return seconds - mktime(&fields)
    }
}
