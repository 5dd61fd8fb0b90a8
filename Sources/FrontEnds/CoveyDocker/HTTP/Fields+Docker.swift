internal import CoveyHTTP
internal import CoveyModel

extension Fields {
    /// `ConsoleSize`, which is rows and columns.
    var consoleSize: TerminalSize? {
        guard let size = members["ConsoleSize"]?.elements?.compactMap(\.whole), size.count == 2,
            size.allSatisfy({ $0 > 0 && $0 < 10000 })
        else { return nil }
        return TerminalSize(columns: Int(size[1]), rows: Int(size[0]))
    }
}

extension String {
    /// The text before and after the first separator; nil after if there is none.
    func halves(_ separator: Character) -> (name: String, value: String?) {
        let parts = split(separator: separator, maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        return (parts[0], parts.dropFirst().first)
    }
}

extension [String] {
    /// The `NAME=VALUE` entries by name.
    var variables: [String: String] { map { $0.halves("=") }.reduce(into: [:]) { $0[$1.name] = $1.value } }
}
