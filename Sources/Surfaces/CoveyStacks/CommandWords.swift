/// Splits a command that a stack file gives as one string.
enum CommandWords {
    /// The words, with quotes and backslashes handled as in a shell and nothing expanded.
    ///
    /// Nil for an unclosed quote, and for unquoted operators and variables, which would need a shell.
    static func split(_ text: String) -> [String]? {
        var words: [String] = []
        var word: String?
        var quote: Character?
        var rest = text[...]
        while var character = rest.popFirst() {
            if character == quote || (quote == nil && "'\"".contains(character)) {
                quote = quote == nil ? character : nil
                word = word ?? ""
                continue
            }
            if quote == nil, character.isWhitespace {
                if let word { words.append(word) }
                word = nil
                continue
            }
            if quote == nil, "|&;<>$`".contains(character) { return nil }
            if character == "\\", quote != "'" {
                guard let next = rest.first else { return nil }
                if quote == nil || "\"\\$`\n".contains(next) { character = rest.removeFirst() }
                if character == "\n" { continue }
            }
            word = (word ?? "") + String(character)
        }
        if let word { words.append(word) }
        return quote == nil ? words : nil
    }
}
