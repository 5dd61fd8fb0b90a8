extension Duration {
    /// Parses `90s`, `1h30m`, `1.5h`, `250ms`, `7d`, `5 min`. Nil for anything else, negative or too large.
    package init?(text: String) {
        // "M" is left out: it could mean minutes or months.
        let units: [(names: [String], milliseconds: Int64)] = [
            (["ms"], 1), (["s", "S", "sec", "secs", "second", "seconds"], 1000),
            (["m", "min", "mins", "minute", "minutes"], 60_000), (["h", "H", "hr", "hrs", "hour", "hours"], 3_600_000),
            (["d", "D", "day", "days"], 86_400_000),
        ]
        var rest = InputText.trimmed(text)[...]
        var total: Int64 = 0
        guard !rest.isEmpty else { return nil }
        while !rest.isEmpty {
            guard let number = DecimalNumber(consuming: &rest) else { return nil }
            let unit = String(rest.prefix { $0.isASCII && $0.isLetter })
            rest = rest.dropFirst(unit.count).drop(while: \.isWhitespace)
            guard let scale = units.first(where: { $0.names.contains(unit) })?.milliseconds,
                let part = number.scaled(by: scale)
            else { return nil }
            let (sum, overflow) = total.addingReportingOverflow(part)
            guard !overflow else { return nil }
            total = sum
        }
        self = .milliseconds(total)
    }

    /// Whole milliseconds, rounded down; the most or the least that there are where it is longer.
    package var wholeMilliseconds: Int64 { whole(perSecond: 1000) }

    /// Whole nanoseconds, rounded down; the most or the least that there are where it is longer.
    package var wholeNanoseconds: Int64 { whole(perSecond: 1_000_000_000) }

    private func whole(perSecond count: Int64) -> Int64 {
        let (seconds, attoseconds) = components
        let (whole, overflow) = seconds.multipliedReportingOverflow(by: count)
        let (sum, sumOverflow) = whole.addingReportingOverflow(attoseconds / (1_000_000_000_000_000_000 / count))
        guard !overflow && !sumOverflow else { return seconds < 0 ? .min : .max }
        return sum
    }

    /// The text that ``init(text:)`` reads: `1m30s`, `250ms`, `0s`.
    package var text: String {
        let whole = wholeMilliseconds
        if whole == 0 { return "0s" }
        var text = whole < 0 ? "-" : ""
        // The least number has no opposite of its own type.
        var left = whole.magnitude
        for (unit, scale) in [("d", UInt64(86_400_000)), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)] {
            if left >= scale { text += "\(left / scale)\(unit)" }
            left %= scale
        }
        return text
    }
}
