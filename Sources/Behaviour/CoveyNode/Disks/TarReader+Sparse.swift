internal import CoveyArchive
internal import CoveySystem
internal import Glibc

extension TarReader {
    /// Writes the current entry to a file with its holes, and syncs that. Blocks.
    ///
    /// - Parameter observe: Sees all of its data, in order.
    func extract(_ entry: TarEntry, to path: String, observe: (UnsafeRawBufferPointer) throws -> Void = { _ in }) throws
    {
        let file = try openFile(path, [.writeOnly, .create, .truncate, .noFollow])
        try CoveySystem.check("ftruncate", path) { ftruncate(file.raw, off_t(entry.size)) }
        for piece in entry.data {
            var offset = piece.offset
            while offset < piece.offset + piece.length {
                let bytes = try data(limit: piece.offset + piece.length - offset)
                try observe(bytes)
                try writeAll(file.raw, bytes, at: Int(offset), path)
                offset += Int64(bytes.count)
            }
        }
        try CoveySystem.check("fsync", path) { fsync(file.raw) }
    }
}
