package import CoveyModel
internal import CoveySystem

/// What the host has of memory for another machine.
package enum MemoryLeft {
    /// The part of the host's memory that no machine is started into.
    private static let reserve: Int64 = 20

    /// What is left of it; nil where the kernel does not say. Blocks.
    package static func bytes() throws -> ByteCount? {
        let text = try readText("/proc/meminfo")
        guard let total = value("MemTotal", in: text), let available = value("MemAvailable", in: text) else {
            return nil
        }
        return ByteCount(max(0, available.bytes - total.bytes / reserve))
    }

    /// Errors: ``ErrorCode/exhausted``.
    static func check(for wanted: ByteCount) throws {
        guard let left = try bytes(), left < wanted else { return }
        throw CoveyError(
            .exhausted,
            "the host has \(left.rounded) of memory available for VMs, but this one needs \(wanted.rounded)",
            remedy: "stop other VMs, or give this one less memory")
    }

    /// A field of `/proc/meminfo`, which counts in KiB. Source: proc(5).
    private static func value(_ name: String, in text: String) -> ByteCount? {
        for line in text.split(separator: "\n") where line.hasPrefix("\(name):") {
            return line.split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap { Int64($0) }.map {
                ByteCount($0 << 10)
            }
        }
        return nil
    }
}
