internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A disk image, stored as the blocks that a base image does not have at any offset. All methods block.
///
/// The file has those blocks, and then a little-endian 32-bit number for each block of the disk: 0 for zeros, 1 for the
/// next stored block, and otherwise 2 plus the number of a block of the base.
struct DiskDelta {
    private static let zeros: UInt32 = 0
    private static let stored: UInt32 = 1
    private static let firstOfBase: UInt32 = 2

    let path: String
    let basePath: String

    /// Writes the delta of a disk whose size is a whole number of blocks.
    func create(of diskPath: String, _ cancellation: Cancellation) throws {
        let diskFile = try openFile(diskPath, [.readOnly, .noFollow])
        let baseFile = try openFile(basePath, [.readOnly, .noFollow])
        let disk = DiskBlocks(file: diskFile.raw)
        let base = DiskBlocks(file: baseFile.raw)
        let places = Dictionary(zip(try base.hashes(cancellation), 0...)) { first, _ in first }
        var output = try SparseCopy.Writer(path)
        var map: [UInt32] = []
        for (number, hash) in try disk.hashes(cancellation).enumerated() {
            try cancellation.check()
            guard hash != 0 else {
                map.append(Self.zeros)
                continue
            }
            let block = try disk.read(number)
            if let place = places[hash], try base.read(place) == block {
                map.append(Self.firstOfBase + UInt32(place))
            } else {
                map.append(Self.stored)
                try block.withUnsafeBytes { try output.write($0) }
            }
        }
        try map.map(\.littleEndian).withUnsafeBytes { try output.write($0) }
        try output.finish()
    }

    /// Writes the disk to a new file. The caller checks its digest.
    func expand(to diskPath: String, size: Int64, _ cancellation: Cancellation) throws {
        let deltaFile = try openFile(path, [.readOnly, .noFollow])
        let baseFile = try openFile(basePath, [.readOnly, .noFollow])
        let output = try openFile(diskPath, [.writeOnly, .create, .exclusive], mode: 0o644)
        try check("ftruncate", diskPath) { ftruncate(output.raw, off_t(size)) }
        var next = 0
        for (number, entry) in try map(in: deltaFile.raw, blocks: Int(size) / DiskBlocks.size).enumerated()
        where entry != Self.zeros {
            try cancellation.check()
            let block: [UInt8]
            if entry == Self.stored {
                block = try DiskBlocks(file: deltaFile.raw).read(next)
                next += 1
            } else {
                block = try DiskBlocks(file: baseFile.raw).read(Int(entry - Self.firstOfBase))
            }
            try block.withUnsafeBytes { try writeAll(output.raw, $0, at: number * DiskBlocks.size, diskPath) }
        }
    }

    private func map(in file: Int32, blocks: Int) throws -> [UInt32] {
        let width = MemoryLayout<UInt32>.size
        let start = max(Int(try FileFacts(path).size) - blocks * width, 0)
        return try readBytes(file, at: start, count: blocks * width, path).withUnsafeBytes { bytes in
            (0..<blocks).compactMap { bytes.number(UInt32.self, at: $0 * width) }
        }
    }
}
