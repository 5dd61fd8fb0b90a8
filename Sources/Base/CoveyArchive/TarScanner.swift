internal import CoveyModel

/// Finds the entries of an archive that ``Packer`` writes, as its bytes arrive, and drops their data.
package struct TarScanner: Sendable {
    private var pending: [UInt8] = []
    private var skipped: Int64 = 0

    package init() {}

    /// The entries whose headers these bytes complete, without attributes and pieces. A hard link counts as a file.
    package mutating func feed(_ bytes: [UInt8]) throws -> [TarEntry] {
        var entries: [TarEntry] = []
        var rest = (pending + bytes)[...]
        while true {
            let step = Int(min(skipped, Int64(rest.count)))
            rest = rest.dropFirst(step)
            skipped -= Int64(step)
            guard rest.count >= TarHeader.block else { break }
            if rest.prefix(TarHeader.block).allSatisfy({ $0 == 0 }) {
                skipped = .max
                continue
            }
            guard let entry = try takeHeader(from: &rest) else { break }
            entries.append(entry)
        }
        pending = Array(rest)
        return entries
    }

    /// Nil until the header is complete.
    private mutating func takeHeader(from bytes: inout ArraySlice<UInt8>) throws -> TarEntry? {
        var rest = bytes
        var extensions = TarExtensions()
        var head = try OldTarHead(Array(rest.prefix(TarHeader.block)))
        if head.flag == UInt8(ascii: "x") {
            guard (0...TarReader.longestExtension).contains(head.size) else {
                throw CoveyError(.invalid, "the archive's header is too long")
            }
            let length = Int(head.size) + TarHeader.padding(after: head.size)
            rest = rest.dropFirst(TarHeader.block)
            guard rest.count >= length + TarHeader.block else { return nil }
            try extensions.read(Array(rest.prefix(Int(head.size))))
            rest = rest.dropFirst(length)
            head = try OldTarHead(Array(rest.prefix(TarHeader.block)))
        }
        let stored = extensions.size ?? head.size
        guard (0..<1 << 60).contains(stored) else { throw CoveyError(.invalid, "the archive has an invalid size") }
        bytes = rest.dropFirst(TarHeader.block)
        skipped = stored + Int64(TarHeader.padding(after: stored))
        let kind: TarEntry.Kind =
            head.flag == UInt8(ascii: "5") ? .folder : head.flag == UInt8(ascii: "2") ? .link : .file
        return TarEntry(
            name: extensions.path.map { Array($0) } ?? head.name, kind: kind, mode: head.mode,
            user: extensions.user ?? head.user, group: extensions.group ?? head.group,
            seconds: extensions.time?.0 ?? head.seconds, nanoseconds: extensions.time?.1 ?? 0,
            size: extensions.sparseSize ?? stored, link: extensions.link.map { Array($0) } ?? head.link)
    }
}
