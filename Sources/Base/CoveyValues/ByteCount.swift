/// A size in bytes. Text is in powers of two: `512M`, `4G`.
package struct ByteCount: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The number of bytes.
    package var bytes: Int64

    /// A size from a number of bytes.
    package init(_ bytes: Int64) { self.bytes = bytes }

    /// So many KiB.
    package static func kibibytes(_ count: Int64) -> ByteCount { ByteCount(count << 10) }
    /// So many MiB.
    package static func mebibytes(_ count: Int64) -> ByteCount { ByteCount(count << 20) }
    /// So many GiB.
    package static func gibibytes(_ count: Int64) -> ByteCount { ByteCount(count << 30) }

    /// Parses `1073741824`, `512M`, `512Mi`, `1.5g`, `1 GB`, `4GiB`. Nil for anything else, negative or too large.
    ///
    /// A fraction is rounded up to the next smaller unit, so that `1.1G` is a whole number of MiB.
    package init?(_ text: String) {
        var rest = InputText.trimmed(text)[...]
        guard let number = DecimalNumber(consuming: &rest) else { return nil }
        var unit = rest.uppercased()
        if unit.hasSuffix("B") { unit.removeLast() }
        if unit.count == 2, unit.hasSuffix("I") { unit.removeLast() }
        let shifts: [String: Int64] = ["": 0, "K": 10, "M": 20, "G": 30, "T": 40]
        guard let shift = shifts[unit], shift > 0 || number.isWhole,
            let bytes = number.scaled(by: 1 << shift, step: 1 << max(0, shift - 10))
        else { return nil }
        self.bytes = bytes
    }

    /// The remedy for a memory or disk size so small that its unit was probably left out; nil for any other.
    package var missingUnitHint: String? {
        guard (1..<(1 << 19)).contains(bytes) else { return nil }
        return "a size without a unit is in bytes: write \(bytes)M for MiB or \(bytes)G for GiB"
    }

    /// The shortest exact text: `512M`, `1536M`, `1000`.
    package var description: String {
        for (unit, shift) in [("T", 40), ("G", 30), ("M", 20), ("K", 10)]
        where bytes != 0 && bytes % (Int64(1) << Int64(shift)) == 0 {
            return "\(bytes >> Int64(shift))\(unit)"
        }
        return String(bytes)
    }

    /// A rounded text for people: `1.2 GiB`, `96 MiB`.
    package var rounded: String {
        var value = Double(bytes)
        var unit = "B"
        for next in ["KiB", "MiB", "GiB", "TiB"] where value >= 1024 {
            value /= 1024
            unit = next
        }
        if unit == "B" || value >= 10 { return "\(Int64(value.rounded())) \(unit)" }
        let tenths = Int64((value * 10).rounded())
        return "\(tenths / 10).\(tenths % 10) \(unit)"
    }

    package static func < (left: ByteCount, right: ByteCount) -> Bool { left.bytes < right.bytes }
}

extension ByteCount: Codable {
    package init(from decoder: any Decoder) throws {
        bytes = try decoder.singleValueContainer().decode(Int64.self)
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(bytes)
    }
}
