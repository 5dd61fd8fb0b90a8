/// Makes control characters in text from users, images and guests visible, so that a terminal does not act on them.
enum TerminalText {
    /// Text that must stay on one line, such as a table cell. Marks that reorder text are escaped too.
    static func line(_ text: String) -> String {
        if text.utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) { return text }
        return escaping(text) { isControl($0) || $0.properties.isBidiControl || (0x2028...0x2029).contains($0.value) }
    }

    /// Text that keeps its line endings and tabs.
    static func lines(_ text: String) -> String {
        func isUnsafe(_ scalar: Unicode.Scalar) -> Bool { isControl(scalar) && scalar != "\n" && scalar != "\t" }
        guard text.unicodeScalars.contains(where: isUnsafe) else { return text }
        return text.map { $0 == "\r\n" ? "\r\n" : escaping(String($0), where: isUnsafe) }.joined()
    }

    private static func isControl(_ scalar: Unicode.Scalar) -> Bool {
        scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value)
    }

    private static func escaping(_ text: String, where isUnsafe: (Unicode.Scalar) -> Bool) -> String {
        var result = ""
        for scalar in text.unicodeScalars {
            if !isUnsafe(scalar) {
                result.unicodeScalars.append(scalar)
            } else if "\n\r\t".unicodeScalars.contains(scalar) {
                result += scalar.escaped(asASCII: true)
            } else {
                let hex = String(scalar.value, radix: 16)
                result += (hex.count > 2 ? "\\u" : "\\x") + (hex.count.isMultiple(of: 2) ? hex : "0\(hex)")
            }
        }
        return result
    }
}
