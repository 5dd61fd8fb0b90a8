/// Base64 with padding. Source: RFC 4648, 4.
package enum Base64 {
    private static let digits = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)

    static func encode(_ bytes: [UInt8]) -> String {
        var out: [UInt8] = []
        for start in stride(from: 0, to: bytes.count, by: 3) {
            let part = bytes[start..<min(start + 3, bytes.count)]
            let word = part.reduce(0) { $0 << 8 | UInt32($1) } << UInt32(8 * (3 - part.count))
            for place in 0..<4 {
                let digit = digits[Int(word >> UInt32(18 - 6 * place) & 63)]
                out.append(place <= part.count ? digit : UInt8(ascii: "="))
            }
        }
        return String(decoding: out, as: UTF8.self)
    }

    /// The bytes of a text with padding; nil for what is none.
    package static func decode(_ text: String) -> [UInt8]? {
        var values = [UInt8](repeating: 255, count: 256)
        for (value, digit) in digits.enumerated() { values[Int(digit)] = UInt8(value) }
        var rest = Array(text.utf8)[...]
        guard rest.count % 4 == 0 else { return nil }
        var padding = 0
        while padding < 2, rest.last == UInt8(ascii: "=") {
            rest.removeLast()
            padding += 1
        }
        var out: [UInt8] = []
        out.reserveCapacity(rest.count / 4 * 3 + 2)
        var word: UInt32 = 0
        var bits = 0
        for byte in rest {
            let value = values[Int(byte)]
            guard value < 64 else { return nil }
            word = word << 6 | UInt32(value)
            bits += 6
            guard bits >= 8 else { continue }
            bits -= 8
            out.append(UInt8(truncatingIfNeeded: word >> UInt32(bits)))
        }
        return out
    }
}
