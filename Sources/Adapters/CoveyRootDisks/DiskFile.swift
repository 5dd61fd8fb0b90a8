internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem

/// One file of a root disk, opened to compare its length with what its own metadata says. All methods block.
struct DiskFile: ~Copyable {
    /// The bits of a qcow2 table's entry that are an offset. Source: QEMU's docs/interop/qcow2.txt.
    private static let offsetMask: UInt64 = 0x00FF_FFFF_FFFF_FE00
    /// The flags of a compressed cluster, which has another kind of offset, and of one that reads as zeros.
    private static let withoutData: UInt64 = 1 << 62 | 1
    /// QEMU's limit for an L1 table.
    private static let largestTable = 32 << 20

    private let path: String
    private let file: FileDescriptor
    private let length: Int

    /// Errors: ``ErrorCode/corrupt`` if it is missing.
    init(_ path: String) throws {
        guard fileExists(path) else { throw CoveyError(.corrupt, "\(path) is missing") }
        let length = Int(try FileFacts(path).size)
        file = try openFile(path, [.readOnly, .noFollow])
        self.length = length
        self.path = path
    }

    /// Errors: ``ErrorCode/corrupt``.
    func checkLength(as format: RootDisk.Format) throws {
        let isWhole =
            switch format {
            case .raw: try holdsItsFileSystem()
            case .qcow2: try holdsItsClusters()
            }
        guard isWhole else { throw CoveyError(.corrupt, "\(path) is truncated or damaged") }
    }

    /// Source: Linux, `Documentation/filesystems/ext4/super.rst`.
    private func holdsItsFileSystem() throws -> Bool {
        let superblock = try readBytes(file.raw, at: 1024, count: 1024, path)
        guard superblock.count == 1024 else { return false }
        func field(_ offset: Int) -> UInt32 {
            superblock.withUnsafeBytes {
                UInt32(littleEndian: $0.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
            }
        }
        // A guest may have put something else on its disk.
        guard field(0x38) & 0xFFFF == 0xEF53, field(0x18) <= 6 else { return true }
        return Int(field(0x04)) << (10 + Int(field(0x18))) <= length
    }

    private func holdsItsClusters() throws -> Bool {
        let head = try readBytes(file.raw, at: 0, count: 4096, path)
        guard let header = head.withUnsafeBytes({ Qcow2Overlay(header: $0) }),
            header.tableEntries * 8 <= min(Self.largestTable, length - header.tableOffset)
        else { return false }
        for entry in try entries(at: header.tableOffset, count: header.tableEntries) {
            let table = Int(entry & Self.offsetMask)
            guard table != 0 else { continue }
            guard table + Qcow2Overlay.cluster <= length else { return false }
            for cluster in try entries(at: table, count: Qcow2Overlay.cluster / 8)
            where cluster & Self.withoutData == 0 && Int(cluster & Self.offsetMask) >= length {
                return false
            }
        }
        return true
    }

    private func entries(at offset: Int, count: Int) throws -> [UInt64] {
        try readBytes(file.raw, at: offset, count: count * 8, path).withUnsafeBytes { bytes in
            (0..<bytes.count / 8).map {
                UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: $0 * 8, as: UInt64.self))
            }
        }
    }
}
