package import CoveyModel
package import CoveySystem

/// Reads an archive or compressed stream that an unprivileged child process parses with libarchive.
///
/// The child's output is untrusted too. Belongs to one thread; all calls block. The binary must link `CArchive`, whose
/// `reader.c` is the child and defines the records.
package final class ArchiveReader {
    /// The filters and formats that can be tried.
    package enum Feature: String { case gzip, lz4, xz, zstd, ar, cpio, raw, empty, tar }

    /// Where the archive comes from.
    package enum Input {
        /// A read-only descriptor, from its current position, which the child advances.
        case descriptor(Int32)
        /// Consecutive pieces, each valid until the next call; nil at the end.
        case pieces(() throws -> UnsafeRawBufferPointer?)
    }

    /// An entry's header. Names contain no NUL byte.
    package struct Entry {
        /// The path as written in the archive.
        package var path: [UInt8]
        /// The target of a link; empty for other entries.
        package var link: [UInt8]
        /// Whether ``link`` names an earlier entry.
        package var isHardLink: Bool
        /// The `S_IFMT` bits, and the permission bits.
        package var type, mode: UInt32
        /// The owner.
        package var user, group: Int64
        /// The declared size in bytes; 0 if it is unknown.
        package var size: Int64
        /// The modification time, since 1970.
        package var modified: (seconds: Int, nanoseconds: Int)
        /// A device's numbers.
        package var major, minor: UInt32
        /// How many times the archive is compressed.
        package var filters: Int64
        /// The extended attributes.
        package var attributes: [(name: [UInt8], value: [UInt8])] = []
    }

    private struct Record {
        enum Kind: Int64 { case entry = 1, attribute, data, dataEnd, end, damaged, unsupported, unconfined }

        var kind: Kind
        var values: [Int64]
        var payload: UnsafeRawBufferPointer
    }

    private static let headerSize = 128

    private let parser: ParserProcess
    private let damaged: (String) -> CoveyError
    private var isInData = false
    private var isFinished = false

    /// The child's process ID.
    package var pid: Int32 { parser.pid }

    /// Starts the child. `damaged` creates the error for unreadable input from the reason.
    package init(
        _ input: Input, _ features: [Feature], cancellation: Cancellation, damaged: @escaping (String) -> CoveyError
    ) throws {
        parser = try ParserProcess(features.map(\.rawValue), input: input, cancellation: cancellation)
        self.damaged = damaged
    }

    /// The next entry; nil at the end. `attributeLimit` bounds the bytes of its extended attributes.
    ///
    /// Errors: from `damaged`; ``ErrorCode/unsupported`` if libarchive lacks a filter, ``ErrorCode/unavailable`` if the
    /// child cannot drop its privileges, ``ErrorCode/deadline`` if it stalls.
    package func next(attributeLimit: Int = 1 << 20) throws -> Entry? {
        while try data() != nil {}
        if isFinished { return nil }
        let header = try record(.entry, .end)
        isFinished = header.kind == .end
        if isFinished { return nil }
        let values = header.values
        let (path, link) = try split(header)
        guard !link.contains(0), values[6] >= 0 else { throw damaged("an entry has an invalid header") }
        var entry = Entry(
            path: path, link: link, isHardLink: values[1] != 0, type: UInt32(truncatingIfNeeded: values[2]),
            mode: UInt32(values[3] & 0o7777), user: values[4], group: values[5], size: values[6],
            modified: (Int(values[7]), Int(values[8])), major: UInt32(truncatingIfNeeded: values[9]),
            minor: UInt32(truncatingIfNeeded: values[10]), filters: values[11])
        var total = 0
        for _ in 0..<max(0, values[12]) {
            let attribute = try record(.attribute)
            total += max(1, attribute.payload.count)
            guard total <= attributeLimit else {
                throw damaged("a file has more than \(attributeLimit) bytes of extended attributes")
            }
            let (name, value) = try split(attribute)
            entry.attributes.append((name, value))
        }
        isInData = true
        return entry
    }

    /// The next piece of the current entry, valid until the next call; nil at its end. Gaps between pieces are holes.
    package func data() throws -> (offset: Int64, bytes: UnsafeRawBufferPointer)? {
        guard isInData else { return nil }
        let piece = try record(.data, .dataEnd)
        isInData = piece.kind == .data
        guard isInData else { return nil }
        guard (0..<(1 << 62)).contains(piece.values[0]), !piece.payload.isEmpty else {
            throw damaged("an entry has data at an invalid offset")
        }
        return (piece.values[0], piece.payload)
    }

    /// Splits a payload into the name at its start and the rest.
    private func split(_ record: Record) throws -> ([UInt8], [UInt8]) {
        let length = Int(record.values[0])
        guard (0...record.payload.count).contains(length), !record.payload.prefix(length).contains(0) else {
            throw damaged("an entry has an invalid name")
        }
        return (Array(record.payload.prefix(length)), Array(record.payload.dropFirst(length)))
    }

    private func record(_ expected: Record.Kind...) throws -> Record {
        guard let header = try parser.take(Self.headerSize) else { throw damaged("the parser exited unexpectedly") }
        let words = stride(from: 0, to: Self.headerSize, by: 8).map {
            header.loadUnaligned(fromByteOffset: $0, as: Int64.self)
        }
        guard let kind = Record.Kind(rawValue: words[0]), (0...ParserProcess.capacity).contains(Int(words[1])) else {
            throw damaged("an entry has an oversized header")
        }
        guard let payload = try parser.take(Int(words[1])) else { throw damaged("the parser exited unexpectedly") }
        if expected.contains(kind) { return Record(kind: kind, values: Array(words[2...]), payload: payload) }
        let text = String(decoding: payload.prefix(300).map { $0 < 32 ? 32 : $0 }, as: UTF8.self)
        switch kind {
        case .damaged: throw damaged(text)
        case .unsupported:
            throw CoveyError(
                .unsupported, "libarchive is missing or incomplete: \(text) is not available",
                remedy: "run: apt-get install libarchive13")
        case .unconfined:
            throw CoveyError(
                .unavailable, "the archive parser cannot enter its sandbox: \(text)",
                remedy: "run the daemon as root on a kernel with seccomp", retryable: false)
        case .entry, .attribute, .data, .dataEnd, .end: throw damaged("the parser sent an unexpected record")
        }
    }
}
