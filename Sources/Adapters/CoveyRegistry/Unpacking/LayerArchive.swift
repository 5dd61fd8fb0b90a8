internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Crypto
internal import Glibc

/// A layer's entries, read from its front: tar, plain or compressed by gzip, zstd or xz. Belongs to one thread.
///
/// One unprivileged process decompresses and another parses the tar. The bytes between them are hashed here.
final class LayerArchive {
    /// What an entry is.
    enum Kind: Hashable, Sendable {
        case file
        case folder
        case symbolicLink(to: [UInt8])
        case hardLink(to: [UInt8])
        case device(isBlock: Bool, major: UInt32, minor: UInt32)
        case pipe
    }

    /// An entry's head.
    struct Entry: Sendable {
        var path: [UInt8]
        var kind: Kind
        var mode: UInt32
        var user: UInt32
        var group: UInt32
        var size: Int64
        var modified: (seconds: Int, nanoseconds: Int)
        var attributes: [(name: [CChar], value: [UInt8])]
    }

    private let descriptor: Int32
    private let name: String
    private let stream: TarStream
    private let reader: ArchiveReader

    /// Reads a file from its descriptor's position; the descriptor must outlive the archive.
    /// `hashes` enables ``finishDigest()``.
    init(descriptor: Int32, name: String, hashes: Bool = false, _ cancellation: Cancellation) throws {
        let damaged = { (why: String) in corruptLayer(name, "cannot be read: \(why)") }
        // xz is for archives of root file systems; no layer uses it.
        let file = try ArchiveReader(
            .descriptor(descriptor), [.gzip, .zstd, .xz, .raw, .empty], cancellation: cancellation, damaged: damaged)
        let stream = TarStream(file, hashes: hashes)
        reader = try ArchiveReader(.pieces(stream.next), [.tar], cancellation: cancellation, damaged: damaged)
        self.descriptor = descriptor
        self.name = name
        self.stream = stream
        // A stream within a stream within a stream is how a bomb of a few bytes is made.
        guard try file.next()?.filters ?? 0 <= 1 else { throw corruptLayer(name, "is compressed more than once") }
    }

    /// Reads what follows the last entry, and returns the digest of the uncompressed stream; nil without `hashes`.
    ///
    /// Errors: ``ErrorCode/corrupt``.
    func finishDigest() throws -> ContentDigest? {
        let limit = stream.count + (64 << 20)
        while try stream.next() != nil {
            guard stream.count <= limit else { throw corruptLayer(name, "has too much data after its last entry") }
        }
        return stream.hash.flatMap { ContentDigest(hex: hexadecimal($0.finalize())) }
    }

    /// Bytes of the file that have been read.
    var consumed: Int64 { Int64(max(0, lseek(descriptor, 0, SEEK_CUR))) }

    /// The next entry; nil at the end. Errors: ``ErrorCode/corrupt``.
    func next(attributeLimit: Int) throws -> Entry? {
        guard let entry = try reader.next(attributeLimit: attributeLimit) else { return nil }
        return Entry(
            path: entry.path, kind: try kind(entry), mode: entry.mode, user: try identity(entry.user),
            group: try identity(entry.group), size: entry.size, modified: entry.modified,
            attributes: entry.attributes.map { ($0.name.cString, $0.value) })
    }

    /// Gives the current entry's content to `body`, piece by piece with its offset; what is between them are holes.
    func content(_ body: (_ offset: Int64, UnsafeRawBufferPointer) throws -> Void) throws {
        while let piece = try reader.data() { try body(piece.offset, piece.bytes) }
    }

    private func kind(_ entry: ArchiveReader.Entry) throws -> Kind {
        if entry.isHardLink { return .hardLink(to: entry.link) }
        switch entry.type {
        case 0o100000: return .file
        case 0o040000: return .folder
        case 0o120000:
            guard !entry.link.isEmpty else { throw corruptLayer(name, "has a symbolic link without a target") }
            return .symbolicLink(to: entry.link)
        case 0o060000, 0o020000: return .device(isBlock: entry.type == 0o060000, major: entry.major, minor: entry.minor)
        case 0o010000: return .pipe
        case let other: throw corruptLayer(name, "has an entry of unknown type \(String(other, radix: 8))")
        }
    }

    private func identity(_ number: Int64) throws -> UInt32 {
        guard let value = UInt32(exactly: number), value != .max else {
            throw corruptLayer(name, "has an invalid owner \(number)")
        }
        return value
    }
}

/// A layer's uncompressed bytes, followed by a tar's end marker: some tools omit it, and Docker accepts their layers.
private final class TarStream {
    private static let record = 512

    private let file: ArchiveReader
    private var padding: UnsafeMutableRawBufferPointer?
    /// The number and the hash of the layer's bytes so far, without the added marker.
    private(set) var count = 0
    private(set) var hash: SHA256?

    init(_ file: ArchiveReader, hashes: Bool) {
        self.file = file
        hash = hashes ? SHA256() : nil
    }

    deinit { padding?.deallocate() }

    /// The next piece, valid until the next call; nil at the end.
    func next() throws -> UnsafeRawBufferPointer? {
        guard padding == nil else { return nil }
        if let bytes = try file.data()?.bytes {
            count += bytes.count
            hash?.update(bufferPointer: bytes)
            return bytes
        }
        let missing = (Self.record - count % Self.record) % Self.record
        let zeros = UnsafeMutableRawBufferPointer.allocate(byteCount: missing + 2 * Self.record, alignment: 16)
        zeros.initializeMemory(as: UInt8.self, repeating: 0)
        padding = zeros
        return UnsafeRawBufferPointer(zeros)
    }
}

private func corruptLayer(_ name: String, _ why: String) -> CoveyError {
    CoveyError(.corrupt, "\(name) \(why)", remedy: "do not use this image, or contact its publisher")
}
