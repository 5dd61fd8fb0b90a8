internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc

/// The qcow2 file that a backup job writes to. Unlike a raw one, it tells zeros from what was not written.
///
/// The VMM is not trusted, so only the L1 and L2 tables are read, and only as offsets into this file.
/// Source: QEMU, docs/interop/qcow2.txt.
struct Qcow2Capture: DiskCapture {
    private static let cluster: Int64 = 1 << 16
    /// The bytes of the disk that one L2 table maps.
    private static let span = cluster / 8 * cluster
    /// The clusters before the L1 table: the header, the refcount table and one refcount block.
    private static let tableOffset = 3 * cluster
    private static let offsetMask: UInt64 = 0x00FF_FFFF_FFFF_FE00

    let path: String
    let size: Int64

    private var tableEntries: Int64 { (size + Self.span - 1) / Self.span }

    /// The size of its file while it is empty.
    var emptySize: Int64 { (3 + (tableEntries * 8 + Self.cluster - 1) / Self.cluster) * Self.cluster }

    /// Creates it empty, without a backing file. Blocks.
    ///
    /// - Parameter hasDataFile: Whether its data goes to another file, so that it cannot be read here.
    func create(hasDataFile: Bool = false) throws -> SharedDescriptor {
        try removeFile(path)
        let file = try openFile(path, [.readWrite, .create, .exclusive])
        try check("ftruncate", path) { ftruncate(file.raw, off_t(emptySize)) }
        try format(file.raw, hasDataFile: hasDataFile)
        return SharedDescriptor(file)
    }

    /// Writes an empty image into a file of ``emptySize`` zeros. Blocks.
    func format(_ file: Int32, hasDataFile: Bool = false) throws {
        func bytes(_ value: some FixedWidthInteger) -> [UInt8] { withUnsafeBytes(of: value.bigEndian) { Array($0) } }
        let clusters = emptySize / Self.cluster
        let header = [
            bytes(UInt32(0x5146_49FB)), bytes(UInt32(3)), [UInt8](repeating: 0, count: 12), bytes(UInt32(16)),
            bytes(size), bytes(UInt32(0)), bytes(UInt32(tableEntries)), bytes(Self.tableOffset), bytes(Self.cluster),
            bytes(UInt32(1)), [UInt8](repeating: 0, count: 12), bytes(UInt64(hasDataFile ? 1 << 2 : 0)),
            [UInt8](repeating: 0, count: 16), bytes(UInt32(4)), bytes(UInt32(104)),
        ]
        try SparseFile.write(Array(header.joined()), to: file, at: 0)
        try SparseFile.write(bytes(2 * Self.cluster), to: file, at: Self.cluster)
        try SparseFile.write((0..<clusters).flatMap { _ in bytes(UInt16(1)) }, to: file, at: 2 * Self.cluster)
    }

    func read(
        on pool: BlockingPool, into sink: (_ offset: Int64, _ count: Int64, _ bytes: [UInt8]?) async throws -> Void
    ) async throws {
        let file = try await pool.run { SharedDescriptor(try openFile(path, [.readOnly, .noFollow])) }
        let tables = try await pool.run { try entries(of: file, at: Self.tableOffset, count: tableEntries) }
        for (index, table) in tables.enumerated() where table & Self.offsetMask != 0 {
            let start = Int64(index) * Self.span
            for run in try await pool.run({ try runs(of: file, table: Int64(table & Self.offsetMask), from: start) }) {
                var data: [UInt8]?
                if let source = run.source { data = try await pool.run { try bytes(of: file, at: source, run.count) } }
                try await sink(run.offset, run.count, data)
            }
        }
    }

    /// Writes the captured ranges over a raw file.
    func write(over target: String, on pool: BlockingPool) async throws {
        let file = try await pool.run { SharedDescriptor(try openFile(target, [.writeOnly, .noFollow])) }
        try await read(on: pool) { offset, count, bytes in
            try await pool.run {
                if let bytes { return try SparseFile.write(bytes, to: file.raw, at: offset) }
                for done in stride(from: 0, to: count, by: Int(SparseFile.chunk)) {
                    let zeros = [UInt8](repeating: 0, count: Int(min(count - done, SparseFile.chunk)))
                    try SparseFile.write(zeros, to: file.raw, at: offset + done)
                }
            }
        }
    }

    /// Adjacent clusters that are all zeros, or all data at `source`.
    private struct Run {
        let offset: Int64
        var count: Int64
        let source: Int64?
    }

    private func runs(of file: SharedDescriptor, table: Int64, from start: Int64) throws -> [Run] {
        var runs: [Run] = []
        let count = (min(size - start, Self.span) + Self.cluster - 1) / Self.cluster
        for (index, entry) in try entries(of: file, at: table, count: count).enumerated() where entry != 0 {
            let (isZero, isCompressed) = (entry & 1 != 0, entry & (1 << 62) != 0)
            guard !isCompressed else { throw damaged }
            let offset = start + Int64(index) * Self.cluster
            let next = Run(
                offset: offset, count: min(Self.cluster, size - offset),
                source: isZero ? nil : Int64(entry & Self.offsetMask))
            if let last = runs.last, last.offset + last.count == offset,
                last.source.map({ $0 + last.count }) == next.source, isZero || last.count < SparseFile.chunk
            {
                runs[runs.count - 1].count += next.count
            } else {
                runs.append(next)
            }
        }
        return runs
    }

    private func entries(of file: SharedDescriptor, at offset: Int64, count: Int64) throws -> [UInt64] {
        try bytes(of: file, at: offset, count * 8).withUnsafeBytes { raw in
            (0..<Int(count)).map { UInt64(bigEndian: raw.loadUnaligned(fromByteOffset: $0 * 8, as: UInt64.self)) }
        }
    }

    private func bytes(of file: SharedDescriptor, at offset: Int64, _ count: Int64) throws -> [UInt8] {
        let bytes = try SparseFile.read(file.raw, at: offset, count: Int(count))
        guard bytes.count == count else { throw damaged }
        return bytes
    }

    private var damaged: CoveyError { CoveyError(.corrupt, "the VMM wrote an invalid disk copy") }
}
