/// Text that a guest wrote, for a terminal or a message.
enum GuestText {
    /// Without control characters, so that nothing in it speaks to the terminal.
    static func plain(_ text: String) -> String {
        String(String.UnicodeScalarView(text.unicodeScalars.map { isPlain($0) ? $0 : "\u{FFFD}" }))
    }

    private static func isPlain(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .control, .format, .lineSeparator, .paragraphSeparator: scalar == "\t"
        case _: true
        }
    }

    /// Text of many lines without other control characters.
    static func lines(_ text: String) -> String {
        text.split(separator: "\n", omittingEmptySubsequences: false).map { plain(String($0)) }.joined(separator: "\n")
    }

    /// A difference for a terminal: in colours as git has them, and with nothing else that speaks to it.
    static func coloured(_ difference: [UInt8]) -> String {
        var text = ""
        for line in String(decoding: difference, as: UTF8.self).split(separator: "\n", omittingEmptySubsequences: false)
        {
            let plain = plain(String(line))
            let colour: String? =
                if ["diff --git", "index ", "--- ", "+++ ", "old mode", "new mode", "new file", "deleted file"]
                    .contains(
                        where: { plain.hasPrefix($0) })
                { "1" } else if plain.hasPrefix("@@") { "36" } else if plain.hasPrefix("+") {
                    "32"
                } else if plain
                    .hasPrefix("-")
                { "31" } else { nil }
            text += colour.map { "\u{1B}[\($0)m\(plain)\u{1B}[m\n" } ?? "\(plain)\n"
        }
        if text.hasSuffix("\n\n") { text.removeLast() }
        return text
    }
}
