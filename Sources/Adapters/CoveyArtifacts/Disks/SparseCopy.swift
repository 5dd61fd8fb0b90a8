internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Copies that leave holes where there are zeros. All of it blocks.
enum SparseCopy {
    private static let block = 1 << 16
    private static let piece = 1 << 20

    /// Copies a file.
    static func file(_ source: String, to target: String) throws {
        let size = try FileFacts(source).size
        try range(source, from: 0, count: size, to: target, Cancellation())
    }

    /// Copies a part of a file. Errors: ``ErrorCode/corrupt`` where the file ends before it.
    static func range(
        _ source: String, from offset: Int64, count: Int64, to target: String, _ cancellation: Cancellation
    ) throws {
        let input = try openFile(source, [.readOnly, .noFollow])
        var writer = try Writer(target)
        var done: Int64 = 0
        while done < count {
            try cancellation.check()
            let bytes = try readBytes(input.raw, at: Int(offset + done), count: min(piece, Int(count - done)), source)
            guard !bytes.isEmpty else {
                throw CoveyError(.corrupt, "a disk is truncated", remedy: "fetch or copy it again")
            }
            try bytes.withUnsafeBytes { try writer.write($0) }
            done += Int64(bytes.count)
        }
        try writer.finish()
    }

    /// Copies a root disk that is a block device. Only its tail's file knows the holes.
    static func device(_ disk: RootDisk, over image: StoredImage, to target: String, _ cancellation: Cancellation)
        throws
    {
        let files = [image.path] + (disk.tail.map { [$0] } ?? [])
        try requireRoom(forCopyOf: files, in: parentFolder(target), "copying a root disk")
        let device = try openFile(disk.path, .readOnly)
        try check("fsync", disk.path) { fsync(device.raw) }
        let size = try check("lseek", disk.path) { lseek(device.raw, 0, SEEK_END) }
        let output = try openFile(target, [.writeOnly, .create, .exclusive])
        try check("ftruncate", target) { ftruncate(output.raw, size) }
        var copier = RangeCopier(to: output.raw, target, cancellation)
        let zeros = RangeCopier.Zeros.skipped(block: SparseFile.page)
        let head = disk.tail == nil ? size : Int(image.size.bytes)
        try copier.copy(0..<head, of: device.raw, to: 0, zeros: zeros)
        guard let path = disk.tail else { return }
        let tail = try openFile(path, [.readOnly, .noFollow])
        var position = 0
        while let data = try SparseFile.nextData(in: tail.raw, from: position) {
            try copier.copy(data, of: tail.raw, to: head + data.lowerBound, zeros: zeros)
            position = data.upperBound
        }
    }

    /// Writes a new file from its front.
    struct Writer: ~Copyable {
        private let file: FileDescriptor
        private let path: String
        private var offset: Int64 = 0
        /// The bytes that are not holes.
        private(set) var written: Int64 = 0

        init(_ path: String) throws(SystemError) {
            self.path = path
            file = try openFile(path, [.writeOnly, .create, .exclusive, .noFollow])
        }

        /// Adds bytes; whole blocks of zeros become holes.
        mutating func write(_ bytes: UnsafeRawBufferPointer) throws(SystemError) {
            var rest = bytes
            while !rest.isEmpty {
                let part = UnsafeRawBufferPointer(rebasing: rest.prefix(block))
                if !isZero(part) {
                    written += Int64(part.count)
                    try writeAll(file.raw, part, at: Int(offset), path)
                }
                offset += Int64(part.count)
                rest = UnsafeRawBufferPointer(rebasing: rest.dropFirst(part.count))
            }
        }

        /// Gives the file its length.
        mutating func finish() throws(SystemError) {
            try check("ftruncate", path) { ftruncate(file.raw, off_t(offset)) }
        }

        private func isZero(_ bytes: UnsafeRawBufferPointer) -> Bool {
            guard let base = bytes.baseAddress, let first = bytes.first, first == 0 else { return bytes.isEmpty }
            return bytes.count == 1 || memcmp(base, base + 1, bytes.count - 1) == 0
        }
    }
}
