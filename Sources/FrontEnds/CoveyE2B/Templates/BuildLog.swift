internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// The output of a template's build, in lines. Clients count the entries, so none is ever removed.
final class BuildLog: Sendable {
    private static let longestLine = 2048
    private static let mostEntries = 10000
    private static let mostBytes = 1 << 20

    private struct State {
        var entries: [(at: Timestamp, text: String)] = []
        var bytes = 0
        var isFull = false
        var partial: [UInt8] = []
        var tail: [String] = []

        mutating func endLine() {
            let line = String(decoding: exchange(&partial, with: []), as: UTF8.self)
            guard !line.isEmpty else { return }
            tail = tail.suffix(19) + [line]
            guard !isFull else { return }
            bytes += line.utf8.count
            isFull = bytes > mostBytes || entries.count == mostEntries
            entries.append((wallClockTime(), isFull ? "The log is full; further output is left out." : line))
        }
    }

    private let state = Guarded(State())

    /// The last lines, also of a log that is full.
    var tail: String { state.use { $0.tail.joined(separator: "\n") } }

    func note(_ line: String) { write(Array("\n\(line)\n".utf8)) }

    func write(_ bytes: [UInt8]) {
        state.use { state in
            for (index, piece) in bytes.split(separator: 10, omittingEmptySubsequences: false).enumerated() {
                if index > 0 { state.endLine() }
                // Clients print the lines in a terminal.
                state.partial += piece.prefix(Self.longestLine - state.partial.count).filter { $0 >= 32 || $0 == 9 }
            }
        }
    }

    func entries(from offset: Int) -> [JSONValue] {
        state.use { Array($0.entries.dropFirst(offset).prefix(1000)) }.map {
            .fields(["timestamp": "\($0.at)", "level": "info", "message": $0.text])
        }
    }
}
