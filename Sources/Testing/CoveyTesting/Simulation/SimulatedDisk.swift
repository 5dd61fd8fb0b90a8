internal import CoveySystem
package import CoveyVMM
internal import Glibc

/// A raw or qcow2 disk of a simulated guest, which only ever changes the first sector.
package struct SimulatedDisk: Codable, Sendable {
    /// The size of a sector.
    package static let sector = 512

    /// The raw file that has all other sectors.
    let base: String
    /// The first sector; it is shorter if the file is.
    package let first: [UInt8]

    /// Reads the first sector through the disk's layers.
    package init(_ plan: DiskPlan) throws {
        base = plan.format == .raw ? plan.path : plan.backing ?? plan.path
        first = try ([plan.path] + plan.between + [base]).lazy.compactMap(Self.firstSector).first ?? []
    }

    /// The first sector that one file holds itself; nil if a qcow2 file leaves it to its backing file.
    package static func firstSector(of path: String) throws -> [UInt8]? {
        let file = try openFile(path, .readOnly)
        let head = try SparseFile.read(file.raw, at: 0, count: sector)
        guard isQcow2(head) else { return head }
        // The header points to the L1 table, its first entry to an L2 table, and that one's to the cluster.
        var offset = number(head, at: 40)
        for _ in 0..<2 where offset != 0 {
            offset = number(try SparseFile.read(file.raw, at: offset, count: 8), at: 0) & 0x00ff_ffff_ffff_fe00
        }
        return offset == 0 ? nil : try SparseFile.read(file.raw, at: offset, count: sector)
    }

    /// The size that a guest would see.
    package static func size(of path: String) throws -> Int64 {
        let file = try openFile(path, .readOnly)
        let head = try SparseFile.read(file.raw, at: 0, count: 32)
        return isQcow2(head) ? number(head, at: 24) : try FileFacts(descriptor: file.raw).size
    }

    /// Passes on all of its data.
    func read(on pool: BlockingPool, into sink: (Int64, [UInt8]) async throws -> Void) async throws {
        try await sink(0, first)
        try await SparseFile.read(base, from: Int64(first.count), on: pool) { offset, bytes in
            if !bytes.isEmpty { try await sink(offset, bytes) }
        }
    }

    private static func isQcow2(_ head: [UInt8]) -> Bool { head.starts(with: [0x51, 0x46, 0x49, 0xfb]) }

    private static func number(_ bytes: [UInt8], at start: Int) -> Int64 {
        bytes.dropFirst(start).prefix(8).reduce(0) { $0 << 8 | Int64($1) }
    }
}

extension SimulatedHost.Process {
    /// Its disks, under the present names of their files.
    ///
    /// A VMM has descriptors. So after a failed fork it still uses the file that has become a layer of its root disk.
    var disks: [DiskPlan] {
        var disks = plan.disks + plugged.values
        guard let root = disks.first?.path, let rootInode, !fileExists(root) else { return disks }
        let layers = "\(parentFolder(parentFolder(root)))/.layers"
        let paths = ((try? listFolder(layers)) ?? []).map { "\(layers)/\($0)" }
        disks[0].path = paths.first { inode(of: $0) == rootInode } ?? root
        return disks
    }

    /// The disks that the guest can write to.
    package var writableDisks: [DiskPlan] { disks.filter { !$0.readOnly } }
}

/// Nil if there is no such file.
func inode(of path: String) -> UInt64? {
    var facts = stat()
    return stat(path, &facts) == 0 ? UInt64(facts.st_ino) : nil
}
