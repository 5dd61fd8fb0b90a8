package import CoveyModel
internal import CoveyVMM

extension QEMUMachine: DiskChangingVMM {
    /// Source: QEMU, qapi/block-core.json (`block_resize`).
    package func grow(disk: Int, to size: ByteCount) async throws {
        try await client.execute(
            "block_resize",
            .object([
                "node-name": .string("\(QEMUCommandLine.diskNode)\(disk)"), "size": .integer(size.bytes),
            ]))
    }

    package func limit(disk: Int, to limit: TrafficLimit?) async throws {
        try await limits.set(limit, on: "\(QEMUCommandLine.diskNode)\(disk)")
    }

    var limits: DiskLimits { DiskLimits(client: client) }
}
