internal import ArgumentParser

/// The words `[OPTION]… TARGET [--] COMMAND…`, with each value apart from its option, read without the parser.
///
/// The parser takes longer than the rest of an exec or a claim from a pool: it asks for the conformances of many types, and
/// the runtime finds each by scanning all there are. A line that is not plain is left to it, and so is every error.
struct PlainLine {
    /// In their order, except for ``global``. A flag's value is empty.
    private(set) var options: [(name: String, value: String)] = []
    let global = GlobalOptions.unparsed()
    /// The VM or image; `--pool` takes its place.
    private(set) var target: String?
    private(set) var command: [String] = []
    /// Whether `--` precedes the command.
    private(set) var hasTerminator = false
    /// A verb that takes a command leaves such a line to ``Invocation``, which refuses it.
    private(set) var hasOptionAfterTarget: Bool = false

    /// Any option that is not among `flags` is read with a value; the caller refuses those that it does not know.
    init?(_ words: ArraySlice<String>, flags: [String]) {
        var words = words
        while let word = words.popFirst() {
            if word == "--" {
                (command, hasTerminator) = (Array(words), true)
                return
            } else if word.hasPrefix("-") {
                if target != nil { hasOptionAfterTarget = true }
                let names = word.hasPrefix("--") ? [word] : word.dropFirst().map { "-\($0)" }
                if !names.isEmpty, names.allSatisfy(flags.contains) {
                    options += names.map { ($0, "") }
                    continue
                }
                guard let value = words.popFirst(), !value.isEmpty, !value.hasPrefix("-") else { return nil }
                switch word {
                case "--host": global.host = value
                case "--tenant": global.tenant = value
                default: options.append((word, value))
                }
            } else if target != nil || options.contains(where: { $0.name == "--pool" }) {
                command = [word] + words
                return
            } else {
                guard !word.isEmpty else { return nil }
                target = word
            }
        }
    }
}
