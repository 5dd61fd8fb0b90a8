internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A file as an entry of an archive that its sender makes piece by piece: the head (``TarHeader/bytes(_:)``), the bytes of
/// ``TarEntry/data``, and ``padding``. All calls block.
package final class PackedFile: Sendable {
    /// What its head says.
    package let entry: TarEntry
    /// Where its data is in the file.
    package let sources: [TarEntry.Piece]
    private let file: FileDescriptor
    private let path: String

    /// Opens a file that nobody writes to; its holes are left out.
    package init(_ path: String, as name: String) throws {
        self.path = path
        let opened = try openFile(path, [.readOnly, .noFollow])
        let size = try FileFacts(descriptor: opened.raw).size
        let pieces = try size == 0 ? nil : Packer.pieces(opened.raw, size: size, Array(path.utf8))
        entry = TarEntry(name: Array(name.utf8), kind: .file, mode: 0o600, size: size, pieces: pieces)
        sources = entry.data
        file = opened
    }

    /// Opens a file of which only some parts count, one after the other.
    package init(_ path: String, parts: [Range<Int64>], as name: String) throws {
        self.path = path
        let opened: FileDescriptor = try openFile(path, [.readOnly, .noFollow])
        entry = TarEntry(
            name: Array(name.utf8), kind: .file, mode: 0o600, size: parts.reduce(0) { $0 + Int64($1.count) })
        sources = parts.map { TarEntry.Piece(offset: $0.lowerBound, length: Int64($0.count)) }
        file = opened
    }

    /// What follows its data.
    package var padding: [UInt8] {
        [UInt8](repeating: 0, count: TarHeader.padding(after: entry.data.reduce(0) { $0 + $1.length }))
    }

    /// Bytes from a place on, at least one and at most `limit`. Errors: ``ErrorCode/conflict`` behind its end.
    package func read(at place: Int64, limit: Int64) throws -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: Int(limit))
        let got = try bytes.withUnsafeMutableBytes { buffer in
            try check("pread", path) { pread(file.raw, buffer.baseAddress, buffer.count, off_t(place)) }
        }
        guard got > 0 else { throw CoveyError(.conflict, "\(path) was truncated while being read") }
        bytes.removeLast(bytes.count - got)
        return bytes
    }

    /// Like ``read(at:limit:)``, into a pipe and without a copy. Returns the number of bytes.
    package func send(to pipe: Int32, from place: Int64, limit: Int64) throws -> Int64 {
        var offset = off_t(place)
        let count = try check("sendfile", path) { sendfile(pipe, file.raw, &offset, Int(limit)) }
        guard count > 0 else { throw CoveyError(.conflict, "\(path) was truncated while being read") }
        return Int64(count)
    }
}
