internal import CoveyModel
internal import CoveySystem
internal import Crypto

/// Each tenant's newest lines among those that rotation has removed from the log, so that a busy tenant does not evict
/// the entries of others. All methods block.
///
/// A file is `OWNER.SHA256.jsonl`, and the entry of a rotation has the ``digest(of:)`` of all names.
struct AuditShares: Sendable {
    private static let deniedSuffix: String = "_denied"
    private static let host: String = "_host"

    let directory: String

    static func digest(of names: [String]) -> String {
        SHA256.hash(data: Array(names.sorted().joined(separator: "/").utf8)).hexadecimal
    }

    func list() throws -> [String] {
        guard fileExists(directory) else { return [] }
        return try listFolder(directory).filter { $0.hasSuffix(".jsonl") }.sorted()
    }

    /// Writes new files for the owners of some lines, and returns the names of all files that are to stay.
    ///
    /// - Parameter size: The most bytes of one owner.
    func add(_ lines: [AuditLine], size: Int) throws -> [String] {
        var names: Set<String> = Set(try list())
        let known: Set<String> = Set(names.map { Self.owner(ofFile: $0) })
            .union(lines.filter { !$0.content.entry.isDenial }.compactMap(\.content.entry.tenant))
        try makeFolder(directory)
        for (owner, new) in Dictionary(grouping: lines, by: { Self.owner(of: $0.content.entry, among: known) }) {
            var all: [ArraySlice<UInt8>] = []
            // A damaged file stays as it is, so that it is still reported.
            for name in names.sorted() where Self.owner(ofFile: name) == owner {
                guard let bytes = intactContent(name) else { continue }
                all += bytes.split(separator: UInt8(ascii: "\n"))
                names.remove(name)
            }
            all += new.map { $0.bytes.dropLast() }
            // An interrupted rotation is repeated, with the same lines.
            var seen: Set<ArraySlice<UInt8>> = []
            var kept: [ArraySlice<UInt8>] = []
            var used: Int = 0
            for line in all.reversed() where used < size {
                guard seen.insert(line).inserted else { continue }
                kept.append(line)
                used += line.count + 1
            }
            var bytes: [UInt8] = []
            for line in kept.reversed() {
                bytes += line
                bytes.append(UInt8(ascii: "\n"))
            }
            let name: String = Self.name(owner, bytes)
            try writeFileAtomically("\(directory)/\(name)", bytes)
            names.insert(name)
        }
        return names.sorted()
    }

    func remove(except names: [String]) throws {
        for name in try list() where !names.contains(name) { try removeTree("\(directory)/\(name)") }
    }

    /// The newest matching entries that precede a sequence number, newest first.
    ///
    /// - Parameter ended: The starts of the calls that have ended later, which are left out.
    func entries(_ filter: AuditFilter, before first: Int64, ended: Set<Int64>, _ cancellation: Cancellation) throws
        -> [AuditEntry]
    {
        var ended: Set<Int64> = ended
        var found: [Int64: AuditEntry] = [:]
        let owners: [String]? = filter.tenant.map { [$0, $0 + Self.deniedSuffix] }
        for name in try list() where owners?.contains(Self.owner(ofFile: name)) != false {
            try cancellation.check()
            let lines: [ArraySlice<UInt8>] = content(name)?.split(separator: UInt8(ascii: "\n")) ?? []
            var count: Int = 0
            for line in lines.reversed() where count < filter.limit {
                guard let entry = AuditLine(line)?.content.entry else { continue }
                if let start = entry.start { ended.insert(start) }
                guard entry.sequence < first, !ended.contains(entry.sequence), filter.takes(entry) else { continue }
                found[entry.sequence] = entry
                count += 1
            }
        }
        return found.values.filter { !ended.contains($0.sequence) }.sorted { $0.sequence > $1.sequence }
    }

    /// - Parameter digest: That of the last rotation; nil if none has one.
    func problems(expecting digest: String?) throws -> [String] {
        let names: [String] = try list()
        var problems: [String] = names.filter { intactContent($0) == nil }.map { "\(directory)/\($0) was modified" }
        if Self.digest(of: names) != digest ?? Self.digest(of: []) {
            problems.append("files in \(directory) are missing or were replaced")
        }
        return problems
    }

    /// An entry takes the space of the tenant that has caused it. Anybody can name any tenant in a call that is denied,
    /// so such entries have shares of their own, and only in the tenants that are `known`.
    private static func owner(of entry: AuditEntry, among known: Set<String>) -> String {
        if let own = entry.callerTenant, (try? Tenant(own)) != nil { return own }
        guard let tenant = entry.tenant, known.contains(tenant), (try? Tenant(tenant)) != nil else {
            return entry.isDenial ? host + deniedSuffix : host
        }
        return entry.isDenial ? tenant + deniedSuffix : tenant
    }

    private static func owner(ofFile name: String) -> String { String(name.prefix { $0 != "." }) }

    private static func name(_ owner: String, _ bytes: [UInt8]) -> String {
        "\(owner).\(SHA256.hash(data: bytes).hexadecimal).jsonl"
    }

    private func content(_ name: String) -> [UInt8]? {
        guard let facts = try? FileFacts("\(directory)/\(name)"), facts.kind == .file else { return nil }
        return try? readFile("\(directory)/\(name)")
    }

    private func intactContent(_ name: String) -> [UInt8]? {
        content(name).flatMap { Self.name(Self.owner(ofFile: name), $0) == name ? $0 : nil }
    }
}
