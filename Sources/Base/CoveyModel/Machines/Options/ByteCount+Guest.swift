// A guest's kernel and agent take a fixed amount of its memory, and a share for page tables and buffers.
extension ByteCount {
    private static let kernelMebibytes: Int64 = 96

    /// The memory of a VM whose processes are to get this much, in whole MiB.
    package var withGuestKernel: ByteCount {
        let mebibytes = (min(bytes, 1 << 60) + (1 << 20) - 1) >> 20
        return .mebibytes(mebibytes + mebibytes / 16 + Self.kernelMebibytes)
    }

    /// What processes get of a VM's memory: the inverse of ``withGuestKernel``, and at least 6M.
    package var withoutGuestKernel: ByteCount {
        .mebibytes(max(((bytes >> 20) - Self.kernelMebibytes + 1) * 16 / 17, 6))
    }
}
