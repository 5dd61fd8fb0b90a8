internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Glibc

/// An archive or compressed stream read from its front. Belongs to one thread.
///
/// An unprivileged process parses it: see ``ArchiveReader``.
final class Archive {
    /// What is looked for.
    enum Format { case debian, tar, cpio, raw }

    /// An entry's kind.
    enum Kind { case file, folder, link, other }

    /// One entry's head.
    struct Entry {
        /// The path as written in the archive.
        var path: String
        /// What it is.
        var kind: Kind
        /// The permission bits.
        var mode: UInt32
        /// The content's length in bytes, as the archive says.
        var size: Int64
    }

    private let reader: ArchiveReader
    private let subject: String
    private let cancellation: Cancellation
    /// The declared size of the current entry if it is a file, otherwise 0.
    private var size: Int64 = 0

    /// Reads a file from its descriptor's position.
    convenience init(
        descriptor: Int32, _ format: Format, subject: String, _ cancellation: Cancellation = Cancellation()
    ) throws {
        try self.init(.descriptor(descriptor), format, subject, cancellation)
    }

    /// Reads bytes, which must outlive the archive.
    convenience init(
        bytes: UnsafeRawBufferPointer, _ format: Format, subject: String, _ cancellation: Cancellation = Cancellation()
    ) throws {
        var rest: UnsafeRawBufferPointer? = bytes
        try self.init(.pieces { rest.take() }, format, subject, cancellation)
    }

    /// Reads the content of the entry that `outer` stands at.
    convenience init(entryOf outer: Archive, _ format: Format, subject: String) throws {
        try self.init(.pieces { try outer.reader.data()?.bytes }, format, subject, outer.cancellation)
    }

    private init(_ input: ArchiveReader.Input, _ format: Format, _ subject: String, _ cancellation: Cancellation) throws
    {
        let filters: [ArchiveReader.Feature] = [.gzip, .xz, .zstd, .lz4]
        let features: [ArchiveReader.Feature] =
            switch format {
            case .debian: [.ar]
            case .tar: filters + [.tar]
            case .cpio: filters + [.cpio]
            case .raw: filters + [.raw]
            }
        reader = try ArchiveReader(input, features, cancellation: cancellation) { Archive.damaged(subject, $0) }
        self.subject = subject
        self.cancellation = cancellation
    }

    /// The next entry; nil at the end.
    func next() throws -> Entry? {
        guard let entry = try reader.next() else { return nil }
        let kinds: [UInt32: Kind] = [0o100000: .file, 0o040000: .folder, 0o120000: .link]
        let kind = entry.isHardLink ? .link : kinds[entry.type] ?? .other
        size = kind == .file ? entry.size : 0
        return Entry(path: String(decoding: entry.path, as: UTF8.self), kind: kind, mode: entry.mode, size: entry.size)
    }

    /// Gives the current entry's content to `body`, piece by piece, holes as zeros.
    ///
    /// Errors: ``ErrorCode/corrupt`` where it cannot be read or is longer than `limit`.
    func content(limit: Int, _ body: (UnsafeRawBufferPointer) throws -> Void) throws {
        var total: Int64 = 0
        func give(_ bytes: UnsafeRawBufferPointer, at offset: Int64) throws {
            guard offset >= total else { throw Archive.damaged(subject, "the pieces of a sparse file overlap") }
            guard offset <= Int64(limit - bytes.count) else {
                throw CoveyError(.corrupt, "\(subject) contains more than \(ByteCount(Int64(limit)).rounded)")
            }
            while total < offset {
                let zeros = [UInt8](repeating: 0, count: Int(min(offset - total, 1 << 18)))
                try zeros.withUnsafeBytes { try body($0) }
                total += Int64(zeros.count)
            }
            if !bytes.isEmpty { try body(bytes) }
            total += Int64(bytes.count)
        }
        while let piece = try reader.data() { try give(piece.bytes, at: piece.offset) }
        if total < size { try give(UnsafeRawBufferPointer(start: nil, count: 0), at: size) }
    }

    private static func damaged(_ subject: String, _ why: String) -> CoveyError {
        CoveyError(
            .corrupt, "\(subject) cannot be read", remedy: "download it again: it is damaged or incomplete",
            cause: ToolMessage(description: why))
    }
}

/// Writes raw bytes to a blocking descriptor.
func writeAll(_ descriptor: Int32, _ bytes: UnsafeRawBufferPointer, _ subject: String) throws(SystemError) {
    var rest = bytes
    while !rest.isEmpty {
        let put = try check("write", subject) { Glibc.write(descriptor, rest.baseAddress, rest.count) }
        rest = UnsafeRawBufferPointer(rebasing: rest[put...])
    }
}
