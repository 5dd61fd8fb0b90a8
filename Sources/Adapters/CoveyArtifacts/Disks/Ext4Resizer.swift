package import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Resizes ext4 files with `resize2fs`, which runs unprivileged because their content is untrusted.
package struct Ext4Resizer: FileSystemResizer {
    private static let tool = Tool(name: "resize2fs", package: "e2fsprogs")

    private let pool = BlockingPool("covey-images")

    /// Creates a resizer.
    package init() {}

    package func resize(_ file: String, to size: ByteCount) async throws {
        // -f: the caller has checked the file system, read-only, which does not update its time of last check.
        // Inode tables that are marked as zeroed here are not written by each guest's kernel.
        try await Ext4Resizer.tool.runConfined(
            ["-f", Tool.confinedPath(0), "\(size.bytes / 1024)K"], reading: [], writing: [file], limit: .seconds(900),
            environment: ["RESIZE2FS_FORCE_ITABLE_INIT": "1"], pool: pool)
        try await pool.run { @Sendable () throws in
            _ = try check("truncate", file) { truncate(file, off_t(size.bytes)) }
        }
    }

    /// Shrinks the copy of a default-sized root disk to the size of its image, or to what its content needs, so that it
    /// fits smaller disks again. Returns false if that failed; the file is unusable then.
    func shrinkDefaultDisk(_ file: String, toward image: ByteCount) async throws -> Bool {
        guard let needed = try await pool.run({ _ in try Ext4Resizer.neededSize(ofDefaultDisk: file) }),
            max(needed, image) < .defaultRootDisk
        else { return true }
        do {
            // The inode tables of the groups that go away take up the first group until a resize has finished.
            try await resize(file, to: ByteCount(max(needed, image).bytes + (64 << 20)))
            try await resize(file, to: max(needed, image))
            try await FileSystemCheck(subject: "the resized disk", pool: pool).run(file)
            return true
        } catch let error as CoveyError where error.code == .failure || error.code == .corrupt {
            return false
        }
    }

    /// An estimate from the superblock's counters; nil for a disk of another size. Blocks.
    /// Source: the kernel's Documentation/filesystems/ext4/super.rst.
    private static func neededSize(ofDefaultDisk path: String) throws -> ByteCount? {
        let size = try FileFacts(path).size
        guard size == ByteCount.defaultRootDisk.bytes else { return nil }
        let file = try openFile(path, [.readOnly, .noFollow])
        let superblock = try readBytes(file.raw, at: 1024, count: 1024, "a file")
        func field(_ offset: Int) -> Int64 {
            superblock.withUnsafeBytes { Int64($0.number(UInt32.self, at: offset) ?? 0) }
        }
        let (inodes, blocks, freeBlocks, freeInodes) = (field(0x00), field(0x04), field(0x0C), field(0x10))
        let (inodesPerGroup, inodeSize) = (field(0x28), field(0x58) & 0xFFFF)
        guard freeBlocks < blocks, freeInodes < inodes, inodesPerGroup > 0, inodesPerGroup <= inodes else { return nil }
        let data: Int64 = (blocks - freeBlocks) * (size / blocks) - inodes * inodeSize
        let fullGroups: Int64 = (inodes - freeInodes) / inodesPerGroup
        let forInodes: Int64 = fullGroups * (size / (inodes / inodesPerGroup))
        let mebibytes: Int64 = max(data * 5 / 4, forInodes) >> 20
        return ByteCount((mebibytes + 16) << 20)
    }
}
