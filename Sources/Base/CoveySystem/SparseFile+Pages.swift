internal import CCovey
internal import Glibc

/// Saved memory, page by page. All calls block.
extension SparseFile {
    package static let page = 4096

    /// Turns a file's pages of zeros into holes, if the file system has holes.
    package static func punchZeros(in file: Int32, _ cancellation: Cancellation) throws {
        var zeros: [Range<Int>] = []
        try visitPages(of: file, cancellation) { offset, bytes in
            guard bytes == nil else { return }
            let start = zeros.last?.upperBound == offset ? zeros.removeLast().lowerBound : offset
            zeros.append(start..<offset + page)
        }
        for range in zeros where covey_punch_hole(file, Int64(range.lowerBound), Int64(range.count)) != 0 {
            guard errno == EOPNOTSUPP else { throw SystemError("fallocate") }
            return
        }
    }

    /// Detects damage, not forgery: XXH64 of each page that is not all zeros, seeded with its offset plus the sum so far.
    /// Holes cost no time, and a copy with other holes has the same sum.
    package static func checksum(of file: Int32, _ cancellation: Cancellation) throws -> UInt64 {
        var sum: UInt64 = 0
        try visitPages(of: file, cancellation) { offset, bytes in
            if let bytes { sum = covey_xxh64(bytes, page, sum &+ UInt64(offset)) }
        }
        return sum
    }

    /// Passes each page that is not a hole, with nil for one of zeros. The last one is filled up with zeros.
    private static func visitPages(
        of file: Int32, _ cancellation: Cancellation, _ visit: (_ offset: Int, _ bytes: UnsafeRawPointer?) -> Void
    ) throws {
        let buffer = UnsafeMutableRawPointer.allocate(byteCount: Int(chunk), alignment: page)
        defer { buffer.deallocate() }
        var position = 0
        while let data = try nextData(in: file, from: position) {
            position = data.lowerBound / page * page
            let end = (data.upperBound + page - 1) / page * page
            while position < end {
                try cancellation.check()
                let count = min(Int(chunk), end - position)
                let read = try check("pread") { pread(file, buffer, count, position) }
                guard read >= min(count, data.upperBound - position) else { throw SystemError("pread", "", errno: EIO) }
                memset(buffer + read, 0, count - read)
                for start in stride(from: 0, to: count, by: page) {
                    let bytes = UnsafeRawPointer(buffer + start)
                    let isZero = bytes.load(as: UInt8.self) == 0 && memcmp(bytes, bytes + 1, page - 1) == 0
                    visit(position + start, isZero ? nil : bytes)
                }
                position += count
            }
        }
    }
}
