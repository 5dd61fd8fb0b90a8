internal import CCovey
internal import CoveySystem
internal import Glibc

/// The blocks that change when an image's file system grows to the default disk size. All methods block.
struct GrowthPatch: Sendable {
    /// Bytes of a block.
    static let blockSize = 4096
    /// An image built here needs about a hundred blocks. One that needs more than this is left to the guest.
    private static let maximumBlocks = 8192
    /// In a file, each block follows its offset as 8 little-endian bytes.
    private static let recordSize = 8 + blockSize
    private static let chunkSize = 1 << 20

    /// The blocks, by ascending offset.
    private(set) var blocks: [(offset: Int, bytes: [UInt8])] = []

    /// A patch that changes nothing.
    init() {}

    /// Compares an image with its grown copy, skipping what is a hole in both.
    init(from image: String, to grown: String, _ cancellation: Cancellation) throws {
        let old = try openFile(image, .readOnly)
        let new = try openFile(grown, .readOnly)
        var position = 0
        while let data = try [old.raw, new.raw].compactMap({ try Self.nextData($0, position) }).min() {
            try cancellation.check()
            let start = data - data % Self.chunkSize
            position = start + Self.chunkSize
            let before = try Self.read(old.raw, at: start, count: Self.chunkSize)
            let after = try Self.read(new.raw, at: start, count: Self.chunkSize)
            if memcmp(before, after, Self.chunkSize) == 0 { continue }
            for offset in stride(from: 0, to: Self.chunkSize, by: Self.blockSize) {
                let range = offset..<(offset + Self.blockSize)
                let bytes = Array(after[range])
                if memcmp(Array(before[range]), bytes, Self.blockSize) != 0 { blocks.append((start + offset, bytes)) }
            }
            guard blocks.count <= Self.maximumBlocks else {
                blocks = []
                return
            }
        }
    }

    /// Reads what ``save(to:)`` wrote; nil if the file is missing or incomplete.
    init?(file path: String) throws {
        guard fileExists(path) else { return nil }
        let bytes = try readFile(path)
        func number(_ offset: Int) -> Int {
            bytes.withUnsafeBytes { Int(littleEndian: $0.loadUnaligned(fromByteOffset: offset, as: Int.self)) }
        }
        guard bytes.count % Self.recordSize == 8, number(0) == bytes.count / Self.recordSize else { return nil }
        for start in stride(from: 8, to: bytes.count, by: Self.recordSize) {
            blocks.append((number(start), Array(bytes[(start + 8)..<(start + Self.recordSize)])))
        }
    }

    /// Writes the number of blocks, and then the blocks.
    func save(to path: String) throws {
        var bytes = withUnsafeBytes(of: blocks.count.littleEndian) { Array($0) }
        for block in blocks {
            bytes += withUnsafeBytes(of: block.offset.littleEndian) { Array($0) }
            bytes += block.bytes
        }
        try writeFileAtomically(path, bytes)
    }

    /// Patches a raw file or block device that holds the image, durably.
    func apply(to path: String) throws {
        let disk = try openFile(path, .writeOnly)
        for block in blocks { try writeAll(disk.raw, block.bytes, at: block.offset, path) }
        try check("fdatasync", path) { fdatasync(disk.raw) }
    }

    /// The patch in larger units, filled up from the image, by ascending offset.
    func clusters(of size: Int, over image: String) throws -> [(offset: Int, bytes: [UInt8])] {
        let file = try openFile(image, .readOnly)
        var clusters: [(offset: Int, bytes: [UInt8])] = []
        for block in blocks {
            let inside = block.offset % size
            let start = block.offset - inside
            if clusters.last?.offset != start {
                clusters.append((start, try Self.read(file.raw, at: start, count: size)))
            }
            clusters[clusters.count - 1].bytes.withUnsafeMutableBytes { cluster in
                block.bytes.withUnsafeBytes {
                    UnsafeMutableRawBufferPointer(rebasing: cluster[inside...]).copyMemory(from: $0)
                }
            }
        }
        return clusters
    }

    private static func nextData(_ file: Int32, _ position: Int) throws -> Int? {
        let found = covey_next_data(file, Int64(position))
        if found >= 0 { return Int(found) }
        guard errno == ENXIO else { throw SystemError("lseek", "an image") }
        return nil
    }

    /// Bytes of a file, with zeros beyond its end.
    private static func read(_ file: Int32, at offset: Int, count: Int) throws -> [UInt8] {
        var bytes = try readBytes(file, at: offset, count: count, "an image")
        // `repeatElement` is hundreds of times slower in an unoptimised build.
        bytes += [UInt8](repeating: 0, count: count - bytes.count)
        return bytes
    }
}
