extension MachineSpec {
    /// Records the size of the root disk if it is not the default, because its content is larger. Quotas and
    /// reservations count ``disk``.
    package mutating func fitRootDisk(to content: ByteCount) {
        if content > disk ?? .defaultRootDisk { disk = content }
    }
}
