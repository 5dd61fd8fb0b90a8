internal import CoveySystem
internal import FoundationEssentials

/// The file in which a ``FlowHistory`` outlasts its daemon: one JSON entry on each line. All calls block.
///
/// Like the flows, it is of no use after a reboot, so additions are not flushed.
struct FlowJournal: Sendable {
    private let folder: String
    /// How many more entries are appended before the file is rewritten. The first write drops a line that is cut off.
    private var room = 0
    private var path: String { "\(folder)/network-flows.jsonl" }

    /// The journal of a folder; nothing is touched.
    init(folder: String) { self.folder = folder }

    /// The entries that can be decoded; a crash can cut off the last.
    func read() throws -> [FlowHistory.Entry] {
        guard fileExists(path) else { return [] }
        let decoder = JSONDecoder()
        return try readFile(path, limit: 1 << 30).split(separator: UInt8(ascii: "\n")).compactMap {
            try? decoder.decode(FlowHistory.Entry.self, from: Data($0))
        }
    }

    /// Stores entries that were just added to a history. After a failure, the next call stores the whole history.
    mutating func append(_ new: [FlowHistory.Entry], of history: FlowHistory) throws {
        guard !new.isEmpty else { return }
        let left = room - new.count
        room = 0
        if left >= 0 {
            let file = try openFile(path, [.writeOnly, .create, .append])
            try writeAll(file.raw, try Self.lines(new))
            room = left
        } else {
            let all = history.entries
            try makeFolder(folder)
            try writeFileAtomically(path, try Self.lines(all), .volatile)
            room = all.count + FlowHistory.answerLimit
        }
    }

    /// Deletes the file, if there is one.
    mutating func remove() throws {
        room = 0
        try removeFile(path)
    }

    private static func lines(_ entries: [FlowHistory.Entry]) throws -> [UInt8] {
        let encoder = JSONEncoder()
        return try entries.flatMap { Array(try encoder.encode($0)) + [UInt8(ascii: "\n")] }
    }
}
