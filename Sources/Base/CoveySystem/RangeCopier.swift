internal import CCovey
internal import CoveyValues
internal import Glibc

/// Copies ranges between files through one buffer. All calls block.
package struct RangeCopier {
    /// What happens to zeros.
    package enum Zeros: Hashable, Sendable {
        case written
        /// Blocks of this many bytes that have only zeros are not written, for a target that has holes there.
        case skipped(block: Int)
    }

    private let target: Int32
    private let subject: String
    private let cancellation: Cancellation
    private var buffer = [UInt8](repeating: 0, count: 1 << 20)

    /// - Parameter subject: Names the data in errors.
    package init(to target: Int32, _ subject: String, _ cancellation: Cancellation) {
        self.target = target
        self.subject = subject
        self.cancellation = cancellation
    }

    /// Copies a file's data below `end` to the same offsets, without its holes.
    ///
    /// - Parameter progress: Gets the position in the file.
    package mutating func copyData(
        of source: Int32, upTo end: Int, zeros: Zeros, progress: (Int) -> Void = { _ in }
    ) throws {
        // Sealed memory can neither shrink nor have I/O errors, which would be signals in a mapping.
        let isMappable = covey_memory_is_sealed(source) == 1
        var position = 0
        while let data = try SparseFile.nextData(in: source, from: position), data.lowerBound < end {
            position = min(data.upperBound, end)
            for start in stride(from: data.lowerBound, to: position, by: buffer.count) {
                let range = start..<min(start + buffer.count, position)
                if try !isMappable || !copyMapped(range, of: source, zeros: zeros) {
                    try copy(range, of: source, to: start, zeros: zeros)
                }
                progress(start)
            }
        }
    }

    /// Errors: ``ErrorCode/corrupt`` if the source ends within the range.
    package mutating func copy(_ range: Range<Int>, of source: Int32, to offset: Int, zeros: Zeros) throws {
        var done = 0
        while done < range.count {
            try cancellation.check()
            let wanted = min(buffer.count, range.count - done)
            let count = try check("pread", subject) { pread(source, &buffer, wanted, range.lowerBound + done) }
            guard count > 0 else { throw CoveyError(.corrupt, "\(subject) is truncated") }
            try buffer.withUnsafeBytes { try write(.init(rebasing: $0[..<count]), at: offset + done, zeros) }
            done += count
        }
    }

    /// Saves the copy into the buffer. Returns false if the range cannot be mapped.
    private func copyMapped(_ range: Range<Int>, of source: Int32, zeros: Zeros) throws -> Bool {
        try cancellation.check()
        let mapping = mmap(nil, range.count, PROT_READ, MAP_PRIVATE, source, range.lowerBound)
        guard let mapping, mapping != MAP_FAILED else { return false }
        defer { munmap(mapping, range.count) }
        try write(UnsafeRawBufferPointer(start: mapping, count: range.count), at: range.lowerBound, zeros)
        return true
    }

    private func write(_ bytes: UnsafeRawBufferPointer, at offset: Int, _ zeros: Zeros) throws {
        var start = 0
        if case .skipped(let size) = zeros, let base = bytes.baseAddress {
            for block in stride(from: 0, to: bytes.count, by: size) {
                let end = min(block + size, bytes.count)
                guard bytes[block] == 0, memcmp(base + block, base + block + 1, end - block - 1) == 0 else { continue }
                try writeAll(target, .init(rebasing: bytes[start..<block]), at: offset + start, subject)
                start = end
            }
        }
        try writeAll(target, .init(rebasing: bytes[start...]), at: offset + start, subject)
    }
}
