internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import FoundationEssentials

/// Sums Firecracker's metrics, each line of which has the disk traffic since the one before.
/// Source: Firecracker, docs/metrics.md.
struct DiskCounters: Sendable {
    /// All disks as one.
    private(set) var total = DiskFigures(index: 0)

    /// Takes what waits in a pipe. Blocks.
    static func read(_ path: String) throws -> [UInt8] {
        let pipe = try openFile(path, [.readOnly, .nonBlocking, .noFollow])
        return try readSome(pipe.raw, limit: 65536) ?? []
    }

    /// A line that a full pipe has cut is left out.
    mutating func add(_ lines: [UInt8]) {
        struct Line: Decodable { let block: JSONValue }
        for line in lines.split(separator: 10) {
            guard let block = try? JSONDecoder().decode(Line.self, from: Data(line)).block else { continue }
            func number(_ name: String) -> UInt64 { UInt64(clamping: block[name]?.whole ?? 0) }
            total.readBytes &+= number("read_bytes")
            total.readOperations &+= number("read_count")
            total.writtenBytes &+= number("write_bytes")
            total.writeOperations &+= number("write_count")
        }
    }
}
