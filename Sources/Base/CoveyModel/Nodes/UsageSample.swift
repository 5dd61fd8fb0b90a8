/// What a node or a VM has used up to an instant. All but the memory are counters, which restart with a VM's run.
package struct UsageSample: Hashable, Codable, Sendable {
    /// When it was taken.
    package var at: Timestamp
    /// CPU time.
    package var cpuNanoseconds: UInt64 = 0
    /// The memory in use.
    package var memoryBytes: UInt64 = 0
    /// Read from a VM's disks.
    package var diskReadBytes: UInt64 = 0
    /// Written to a VM's disks.
    package var diskWrittenBytes: UInt64 = 0
    /// Received by a VM's interfaces.
    package var receivedBytes: UInt64 = 0
    /// Sent by a VM's interfaces.
    package var sentBytes: UInt64 = 0
    /// Nil if the guest did not respond.
    package var guest: GuestSample?

    /// A sample of nothing.
    package init(at: Timestamp) { self.at = at }

    /// The CPUs that were busy on average since an earlier sample; nil if the counter has restarted.
    package func cpus(since earlier: UsageSample) -> Double? {
        let wall = at.since(earlier.at).wholeMilliseconds
        guard wall > 0, cpuNanoseconds >= earlier.cpuNanoseconds else { return nil }
        return Double(cpuNanoseconds - earlier.cpuNanoseconds) / 1e6 / Double(wall)
    }
}

/// Bytes of memory and of the root file system, as a guest reports them.
package struct GuestSample: Hashable, Codable, Sendable {
    package var memoryTotal: Int64 = 0
    package var memoryUsed: Int64 = 0
    package var memoryCached: Int64 = 0
    package var diskTotal: Int64 = 0
    package var diskUsed: Int64 = 0

    package init() {}
}
