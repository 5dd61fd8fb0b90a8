internal import CCovey
internal import Glibc

extension SparseFile {
    /// Copies a file's data to a new file, which is cut or extended to `size`, and is not synced. The two share their
    /// blocks if the file system has reflinks.
    ///
    /// - Parameter progress: Gets the position in the file.
    package static func copy(
        _ source: String, to target: String, size: Int64, on pool: BlockingPool,
        progress: @escaping @Sendable (Int64) -> Void
    ) async throws {
        try await pool.run { cancellation in
            let input = try openFile(source, [.readOnly, .noFollow])
            let output = try openFile(target, [.writeOnly, .create, .exclusive])
            if covey_clone_file(output.raw, input.raw) != 0 {
                var copier = RangeCopier(to: output.raw, target, cancellation)
                try copier.copyData(of: input.raw, upTo: Int(size), zeros: .skipped(block: Int(chunk))) {
                    progress(Int64($0))
                }
            }
            try check("ftruncate", target) { ftruncate(output.raw, off_t(size)) }
        }
    }

    /// The first range of data at or after an offset; nil if there is none. It is empty if a writer has just punched a
    /// hole there. Blocks.
    package static func nextData(in file: Int32, from offset: Int) throws(SystemError) -> Range<Int>? {
        let start = covey_next_data(file, Int64(offset))
        if start < 0, errno == ENXIO { return nil }
        guard start >= 0 else { throw SystemError("lseek") }
        return Int(start)..<Int(try check("lseek") { covey_next_hole(file, start) })
    }
}
