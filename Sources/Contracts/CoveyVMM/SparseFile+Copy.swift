package import CoveySystem
internal import Glibc

extension SparseFile {
    /// Copies a file's data to a new file, which is cut or extended to `size`, and is not synced.
    ///
    /// - Parameter progress: Gets the position in the file.
    package static func copy(
        _ source: String, to target: String, size: Int64, on pool: BlockingPool, progress: (Int64) -> Void
    ) async throws {
        let file = try await pool.run { SharedDescriptor(try openFile(target, [.writeOnly, .create, .exclusive])) }
        try await read(source, on: pool) { offset, bytes in
            try await pool.run { try writeAll(file.raw, bytes, at: Int(offset), target) }
            progress(offset)
        }
        _ = try await pool.run { try check("ftruncate", target) { ftruncate(file.raw, off_t(size)) } }
    }
}
