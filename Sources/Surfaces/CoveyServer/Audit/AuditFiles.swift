internal import CoveyModel
internal import CoveySystem
internal import Crypto
internal import FoundationEssentials

/// A line of an audit log: `{"hash":"…","data":{…}}`. The hash is the SHA-256 of the data, which has the previous one.
struct AuditLine {
    struct Content: Codable {
        let entry: AuditEntry
        let previous: String
    }

    private static let (prefix, infix) = (Array(#"{"hash":""#.utf8), Array(#"","data":"#.utf8))

    let content: Content
    let hash: String
    private let data: [UInt8]

    init(_ entry: AuditEntry, after previous: String) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        content = Content(entry: entry, previous: previous)
        data = Array(try encoder.encode(content))
        hash = Self.hash(of: data)
    }

    /// Nil if it cannot be read.
    init?(_ line: ArraySlice<UInt8>) {
        let rest = line.dropFirst(Self.prefix.count)
        guard line.starts(with: Self.prefix), rest.dropFirst(64).starts(with: Self.infix),
            line.last == UInt8(ascii: "}")
        else { return nil }
        hash = String(decoding: rest.prefix(64), as: UTF8.self)
        data = Array(rest.dropFirst(64 + Self.infix.count).dropLast())
        guard let decoded = try? JSONDecoder().decode(Content.self, from: Data(data)), decoded.entry.sequence < 1 << 60
        else { return nil }
        content = decoded
    }

    var bytes: [UInt8] { Self.prefix + Array(hash.utf8) + Self.infix + data + Array("}\n".utf8) }
    var head: AuditHead { AuditHead(sequence: content.entry.sequence, hash: hash) }
    var isIntact: Bool { hash == Self.hash(of: data) }

    private static func hash(of data: [UInt8]) -> String {
        let digits = Array("0123456789abcdef".utf8)
        return String(
            decoding: SHA256.hash(data: data).flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] }, as: UTF8.self)
    }
}

/// Reads the files of an audit log, each of which is named after its first sequence number. All methods block.
struct AuditFiles: Sendable {
    /// The method of the entry that precedes the removal of an old file. Its resource is the first entry that stays.
    static let rotation = "Audit/Rotate"

    let directory: String

    var shares: AuditShares { AuditShares(directory: "\(directory)/tenants") }

    func path(_ first: Int64) -> String {
        "\(directory)/\(String(repeating: "0", count: max(0, 12 - "\(first)".count)))\(first).jsonl"
    }

    /// Oldest first.
    func list() throws -> [Int64] {
        guard fileExists(directory) else { return [] }
        return try listFolder(directory).compactMap { name in
            Int64(name.prefix { $0 != "." }).flatMap { path($0).hasSuffix("/\(name)") ? $0 : nil }
        }.sorted()
    }

    /// A file's content; nil if it is not a regular file of a plausible size, or cannot be read.
    func content(_ first: Int64) -> [UInt8]? {
        guard let facts = try? FileFacts(path(first)), facts.kind == .file, facts.size < 1 << 28 else { return nil }
        return try? readFile(path(first), limit: 1 << 28)
    }

    /// A file's complete lines; nil for one that cannot be read, which stands for all if the file cannot be. A file that
    /// rotation has just removed has none.
    func lines(_ first: Int64) -> [AuditLine?] {
        guard let bytes = content(first) else { return fileExists(path(first)) ? [nil] : [] }
        return bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).dropLast().map(
            AuditLine.init)
    }

    /// The newest matching entries, oldest first. The start of a call that has ended is left out.
    func entries(_ filter: AuditFilter, _ cancellation: Cancellation) throws -> [AuditEntry] {
        var (found, ended) = ([AuditEntry](), Set<Int64>())
        let all: [Int64] = try list()
        for first in all.reversed() where found.count < filter.limit {
            try cancellation.check()
            for entry in lines(first).reversed().compactMap(\.?.content.entry) {
                if let start = entry.start { ended.insert(start) }
                if ended.remove(entry.sequence) == nil, filter.takes(entry) { found.append(entry) }
            }
        }
        if found.count < filter.limit {
            found += try shares.entries(filter, before: all.first ?? .max, ended: ended, cancellation)
        }
        return found.prefix(filter.limit).reversed()
    }

    /// Checks the chain up to the entry that the daemon wrote last, and the shares.
    func verify(upTo head: AuditHead, _ cancellation: Cancellation) throws -> (entries: Int64, problems: [String]) {
        var (count, problems) = (Int64(0), [String]())
        var (first, last, keptFrom): (Int64?, AuditHead?, Int64) = (nil, nil, 1)
        var sharesDigest: String?
        let sharesBefore: [String] = try shares.list()
        for file in try list() {
            try cancellation.check()
            for (index, line) in lines(file).enumerated() {
                guard let line else {
                    problems.append("line \(index + 1) of \(path(file)) cannot be read")
                    continue
                }
                let (entry, number) = (line.content.entry, line.content.entry.sequence)
                if entry.method == Self.rotation, let kept = entry.resource.flatMap({ Int64($0) }) { keptFrom = kept }
                if entry.method == Self.rotation { sharesDigest = entry.resourceID }
                if last == head, number > head.sequence { continue }
                if !line.isIntact { problems.append("entry \(number) was modified") }
                if let last, number > last.sequence + 1 {
                    problems.append(Self.missing(last.sequence + 1, number - 1))
                } else if let last, number <= last.sequence || line.content.previous != last.hash {
                    problems.append("entries up to \(last.sequence) were replaced, reordered or repeated")
                }
                (first, last, count) = (first ?? number, line.head, count + 1)
            }
        }
        if let first, first > keptFrom { problems.insert(Self.missing(keptFrom, first - 1), at: 0) }
        if last?.sequence ?? 0 < head.sequence {
            problems.append(Self.missing((last?.sequence ?? 0) + 1, head.sequence))
        } else if let last, last != head, head.sequence > 0 {
            problems.append("entries up to \(last.sequence) were replaced, reordered or repeated")
        }
        let ofShares: [String] = try shares.problems(expecting: sharesDigest)
        // A rotation may have replaced them meanwhile.
        if try shares.list() == sharesBefore { problems += ofShares }
        return (count, Array(problems.prefix(20)))
    }

    private static func missing(_ from: Int64, _ to: Int64) -> String {
        from == to ? "entry \(from) is missing" : "entries \(from) to \(to) are missing"
    }
}
