/// A non-negative decimal number, kept exact so that scaling it by a unit has no floating-point error.
struct DecimalNumber {
    private let numerator: Int128
    private let denominator: Int128

    /// Consumes `12`, `1.5` or `.5` and any spaces after it from the start of `text`. Nil if there is no number.
    init?(consuming text: inout Substring) {
        let number = text.prefix { $0 == "." || ($0.isASCII && $0.isNumber) }
        let parts = number.split(separator: ".", omittingEmptySubsequences: false)
        let places = parts.count == 2 ? parts[1].count : 0
        guard parts.count <= 2, places <= 18, number.last != ".", let digits = Int64(String(parts.joined())) else {
            return nil
        }
        numerator = Int128(digits)
        denominator = (0..<places).reduce(Int128(1)) { product, _ in product * 10 }
        text = text.dropFirst(number.count).drop(while: \.isWhitespace)
    }

    var isWhole: Bool { numerator % denominator == 0 }

    /// The number times `scale`, rounded up to a multiple of `step`; nil on overflow.
    func scaled(by scale: Int64, step: Int64 = 1) -> Int64? {
        let divisor = denominator * Int128(step)
        let steps = (numerator * Int128(scale) + divisor - 1) / divisor
        return Int64(exactly: steps * Int128(step))
    }
}
