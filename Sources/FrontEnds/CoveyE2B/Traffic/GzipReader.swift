internal import CArchive
internal import CoveyModel

/// Decompresses a stream, 64 KiB at a time.
actor GzipReader {
    private let source: ByteSource
    // zlib needs a fixed address. Only this actor uses it, and its deinit.
    private nonisolated(unsafe) let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
    private var input: ArraySlice<UInt8> = []
    private var status = Z_BUF_ERROR

    init(_ source: @escaping ByteSource) throws {
        self.source = source
        stream.initialize(to: z_stream())
        guard inflateInit2_(stream, MAX_WBITS + 16, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size)) == Z_OK else {
            throw CoveyError(.internalError, "cannot initialise zlib")
        }
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    func next() async throws -> [UInt8]? {
        let damaged = CoveyError(.invalid, "the body is not complete gzip data")
        while input.isEmpty, status != Z_OK {
            guard let more = try await source() else { if status == Z_STREAM_END { return nil } else { throw damaged } }
            input = more[...]
        }
        // A file may have several members.
        if status == Z_STREAM_END { inflateReset(stream) }
        var output = [UInt8](repeating: 0, count: 64 << 10)
        status = input.withUnsafeBufferPointer { from in
            output.withUnsafeMutableBufferPointer { to in
                (stream.pointee.next_in, stream.pointee.avail_in) = (
                    UnsafeMutablePointer(mutating: from.baseAddress), UInt32(from.count)
                )
                (stream.pointee.next_out, stream.pointee.avail_out) = (to.baseAddress, UInt32(to.count))
                return inflate(stream, Z_NO_FLUSH)
            }
        }
        guard [Z_OK, Z_STREAM_END, Z_BUF_ERROR].contains(status) else { throw damaged }
        input = input.suffix(Int(stream.pointee.avail_in))
        output.removeLast(Int(stream.pointee.avail_out))
        return output
    }
}
