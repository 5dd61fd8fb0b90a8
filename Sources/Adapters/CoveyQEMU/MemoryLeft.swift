package import CoveyModel
internal import CoveySystem

/// What the host has of memory for another machine.
package enum MemoryLeft {
    /// The part of the host's memory that no machine is started into.
    private static let reserve: Int64 = 20

    /// What is left of it; nil where the kernel does not say. Blocks.
    package static func bytes() throws -> ByteCount? {
        try HostMemory().map { ByteCount(max(0, $0.available.bytes - $0.total.bytes / reserve)) }
    }

    /// Errors: ``ErrorCode/exhausted``.
    static func check(for wanted: ByteCount) throws {
        guard let left = try bytes(), left < wanted else { return }
        throw CoveyError(
            .exhausted,
            "the host has \(left.rounded) of memory available for VMs, but this one needs \(wanted.rounded)",
            remedy: "stop other VMs, or give this one less memory")
    }
}
