package import CoveyValues

/// The host's memory. Source: proc_meminfo(5).
package struct HostMemory: Sendable {
    /// All of it.
    package let total: ByteCount
    /// What can be used without swapping.
    package let available: ByteCount

    /// Reads it; nil if the kernel does not report it. Blocks.
    package init?() throws {
        let lines = try readText("/proc/meminfo").utf8.split(separator: UInt8(ascii: "\n"))
        func value(_ name: String) -> ByteCount? {
            let words = lines.first { $0.starts(with: "\(name):".utf8) }?.split(separator: UInt8(ascii: " "))
            return words?.dropFirst().first.flatMap { Int64(Substring($0)) }.map { ByteCount($0 << 10) }
        }
        guard let total = value("MemTotal"), let available = value("MemAvailable") else { return nil }
        (self.total, self.available) = (total, available)
    }
}
