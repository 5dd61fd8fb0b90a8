internal import CoveyModel
internal import Glibc

/// The metadata of a new qcow2 (version 3) file over a raw backing file.
///
/// Clusters of 64 KiB in this order: header, refcount table, refcount blocks, L1 table, then L2 tables and data if it has
/// any; zeros stay holes. Source: QEMU's docs/interop/qcow2.txt.
struct Qcow2Overlay {
    private static let clusterBits: UInt32 = 16
    /// Bytes of a cluster.
    static let cluster = 1 << 16
    private static let magic: UInt32 = 0x5146_49FB
    private static let formatExtension: UInt32 = 0xE279_2ACA
    private static let headerLength: UInt32 = 104

    /// The guest's disk size.
    let size: ByteCount
    /// The file below, as an absolute path of at most 1023 bytes.
    let backing: String
    /// How the bytes lie in it: `raw` or `qcow2`.
    var backingFormat = "raw"
    /// The length of its L1 table.
    let tableEntries: Int
    /// Where its L1 table lies.
    let tableOffset: Int

    /// Whole clusters that a new file holds, by ascending offset in the disk.
    var content: [(offset: Int, bytes: [UInt8])] = []

    /// What lies where in the file.
    struct Layout {
        /// Bytes that must be written, with their offsets.
        var parts: [(offset: Int, bytes: [UInt8])]
        /// The file's length.
        var length: Int
    }

    /// The bytes of the file.
    func layout() -> Layout {
        let entries = Qcow2Overlay.entries(size)
        let tableClusters = (entries * 8 + Qcow2Overlay.cluster - 1) / Qcow2Overlay.cluster
        // One refcount block counts 32768 clusters, far more than the tables of the largest disk.
        var used = 3 + tableClusters
        let mapped = mapContent(used: &used)
        var header: [UInt8] = []
        func put<T: FixedWidthInteger>(_ value: T) {
            withUnsafeBytes(of: value.bigEndian) { header += $0 }
        }
        let format = Array(backingFormat.utf8)
        let extensions = 8 + 8 + 8
        put(Qcow2Overlay.magic)
        put(UInt32(3))
        put(UInt64(Qcow2Overlay.headerLength) + UInt64(extensions))
        put(UInt32(backing.utf8.count))
        put(Qcow2Overlay.clusterBits)
        put(UInt64(size.bytes))
        put(UInt32(0))
        put(UInt32(entries))
        put(UInt64(3 * Qcow2Overlay.cluster))
        put(UInt64(Qcow2Overlay.cluster))
        put(UInt32(1))
        put(UInt32(0))
        put(UInt64(0))
        put(UInt64(0))
        put(UInt64(0))
        put(UInt64(0))
        put(UInt32(4))
        put(Qcow2Overlay.headerLength)
        put(Qcow2Overlay.formatExtension)
        put(UInt32(format.count))
        header += format + [UInt8](repeating: 0, count: 8 - format.count)
        put(UInt64(0))
        header += Array(backing.utf8)
        var table: [UInt8] = []
        withUnsafeBytes(of: UInt64(2 * Qcow2Overlay.cluster).bigEndian) { table += $0 }
        let counts = (0..<(used * 2)).map { UInt8($0 & 1) }
        return Layout(
            parts: [(0, header), (Qcow2Overlay.cluster, table), (2 * Qcow2Overlay.cluster, counts)] + mapped,
            length: used * Qcow2Overlay.cluster)
    }

    /// Allocates clusters for ``content``, and returns its table entries and data.
    private func mapContent(used: inout Int) -> [(offset: Int, bytes: [UInt8])] {
        let (cluster, block) = (Qcow2Overlay.cluster, 4096)
        let zeros = [UInt8](repeating: 0, count: block)
        var parts: [(offset: Int, bytes: [UInt8])] = []
        var tables: [Int: Int] = [:]
        func allocate(entryAt entry: Int) -> Int {
            let place = used * cluster
            used += 1
            // Bit 63 says that the cluster's refcount is 1.
            let value = UInt64(place) | UInt64(1) << 63
            parts.append((entry, withUnsafeBytes(of: value.bigEndian) { Array($0) }))
            return place
        }
        for (offset, bytes) in content {
            let (upper, lower) = (offset / cluster).quotientAndRemainder(dividingBy: cluster / 8)
            let table = tables[upper] ?? allocate(entryAt: tableOffset + upper * 8)
            tables[upper] = table
            let place = allocate(entryAt: table + lower * 8)
            for start in stride(from: 0, to: cluster, by: block) {
                let piece = Array(bytes[start..<(start + block)])
                if memcmp(piece, zeros, block) != 0 { parts.append((place + start, piece)) }
            }
        }
        return parts
    }

    /// Where size, encryption method and length of the L1 table stand, 16 bytes in all.
    static let sizeOffset = 24

    /// The 16 bytes at ``sizeOffset`` of the same file with a larger disk; nil where its L1 table has no room for it.
    ///
    /// The clusters of the table are its own to their end; ``newEntries(size:)`` says what has to be zeros there first.
    func grownHeader(size: ByteCount) -> [UInt8]? {
        let entries = Qcow2Overlay.entries(size)
        let clusters = (max(tableEntries, 1) * 8 + Qcow2Overlay.cluster - 1) / Qcow2Overlay.cluster
        let room = clusters * Qcow2Overlay.cluster / 8
        guard size >= self.size, entries <= room else { return nil }
        var bytes: [UInt8] = []
        withUnsafeBytes(of: UInt64(size.bytes).bigEndian) { bytes += $0 }
        bytes += [0, 0, 0, 0]
        withUnsafeBytes(of: UInt32(entries).bigEndian) { bytes += $0 }
        return bytes
    }

    /// The zeros that a longer L1 table needs behind its present end.
    func newEntries(size: ByteCount) -> (offset: Int, bytes: [UInt8]) {
        let more = max(0, Qcow2Overlay.entries(size) - tableEntries)
        return (tableOffset + tableEntries * 8, [UInt8](repeating: 0, count: more * 8))
    }

    /// Reads size and backing file out of a file's first bytes; nil where it is no such overlay.
    init?(header bytes: UnsafeRawBufferPointer) {
        func number<T: FixedWidthInteger>(_ type: T.Type, _ offset: Int) -> T? {
            guard offset <= bytes.count - MemoryLayout<T>.size else { return nil }
            return T(bigEndian: bytes.loadUnaligned(fromByteOffset: offset, as: T.self))
        }
        guard number(UInt32.self, 0) == Qcow2Overlay.magic, number(UInt32.self, 4) == 3,
            let offset = number(UInt64.self, 8), let length = number(UInt32.self, 16), (1...1023).contains(length),
            offset <= UInt64(bytes.count), UInt64(length) <= UInt64(bytes.count) - offset,
            let size = number(UInt64.self, 24), let bits = number(UInt32.self, 20), bits == Qcow2Overlay.clusterBits,
            let encryption = number(UInt32.self, 32), encryption == 0, let table = number(UInt32.self, 36),
            let size = Int64(exactly: size), let place = number(UInt64.self, 40), let place = Int(exactly: place)
        else { return nil }
        self.size = ByteCount(size)
        backing = String(decoding: bytes[Int(offset)..<(Int(offset) + Int(length))], as: UTF8.self)
        tableEntries = Int(table)
        tableOffset = place
    }

    /// An overlay of a size over a file.
    init(size: ByteCount, backing: String, backingFormat: String = "raw") {
        self.size = size
        self.backing = backing
        self.backingFormat = backingFormat
        tableEntries = Qcow2Overlay.entries(size)
        tableOffset = 3 * Qcow2Overlay.cluster
    }

    /// The entries of the L1 table that a size needs.
    private static func entries(_ size: ByteCount) -> Int {
        let perTable = cluster / 8 * cluster
        return max(1, (Int(size.bytes) + perTable - 1) / perTable)
    }
}
