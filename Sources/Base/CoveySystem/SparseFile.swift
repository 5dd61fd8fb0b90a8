internal import CCovey
internal import Glibc

/// Reads and writes parts of sparse files.
package enum SparseFile {
    /// The most bytes that are read at a time.
    package static let chunk: Int64 = 1 << 20

    /// Passes a file's data from an offset to `sink`, in order. Holes and chunks of zeros are left out, but
    /// a long run of zeros yields an empty piece now and then, which shows a receiver that the sender is alive.
    package static func read(
        _ path: String, from offset: Int64 = 0, on pool: BlockingPool,
        into sink: (_ offset: Int64, _ bytes: [UInt8]) async throws -> Void
    ) async throws {
        var (position, skipped) = (offset, 0)
        while let piece = try await pool.run({ [position] _ in try data(of: path, from: position) }) {
            skipped = isZero(piece.bytes) ? skipped + 1 : 0
            if skipped % 256 == 0 { try await sink(piece.offset, skipped == 0 ? piece.bytes : []) }
            position = piece.offset + Int64(piece.bytes.count)
        }
    }

    /// Up to `count` bytes at an offset; fewer only at the end of the file. Blocks.
    package static func read(_ file: Int32, at offset: Int64, count: Int) throws(SystemError) -> [UInt8] {
        try check("lseek") { lseek(file, Int(offset), SEEK_SET) }
        var bytes: [UInt8] = []
        while bytes.count < count, let part = try readSome(file, limit: count - bytes.count), !part.isEmpty {
            if bytes.isEmpty { bytes = part } else { bytes += part }
        }
        return bytes
    }

    /// Writes bytes at an offset; zeros become a hole where the file system allows. Blocks.
    package static func write(_ bytes: [UInt8], to file: Int32, at offset: Int64) throws(SystemError) {
        if isZero(bytes), covey_punch_hole(file, offset, Int64(bytes.count)) == 0 { return }
        try check("lseek") { lseek(file, Int(offset), SEEK_SET) }
        try writeAll(file, bytes)
    }

    private static func data(of path: String, from offset: Int64) throws -> (offset: Int64, bytes: [UInt8])? {
        let file = try openFile(path, [.readOnly, .noFollow])
        let start = covey_next_data(file.raw, offset)
        if start < 0, errno == ENXIO { return nil }
        let end = start < 0 ? start : covey_next_hole(file.raw, start)
        guard end >= 0 else { throw SystemError("lseek", path) }
        // A writer has punched a hole between the two calls.
        if end == start { return (start, []) }
        let bytes = try read(file.raw, at: start, count: Int(min(end - start, chunk)))
        return bytes.isEmpty ? nil : (start, bytes)
    }

    /// Whether all bytes are zero.
    package static func isZero(_ bytes: [UInt8]) -> Bool {
        bytes.withUnsafeBytes { bytes in
            guard let base = bytes.baseAddress, !bytes.isEmpty else { return true }
            return bytes[0] == 0 && memcmp(base, base + 1, bytes.count - 1) == 0
        }
    }
}
