internal import CoveyModel

/// Decides whether a node should take new VMs. It has no clock and does no I/O; instants are monotonic.
struct NodeHealth: Sendable {
    /// What one daemon leaves for the next, because a fenced daemon restarts.
    struct LastEpoch: Codable, Sendable {
        var epoch: String
        /// When a daemon last started with another epoch than the one before it, since the host's boot.
        var changedAt: Duration?
    }

    private static let (leastDisk, leastMemory) = (ByteCount.gibibytes(1), ByteCount.mebibytes(64))
    /// So many different VMs must fail to start in a row, since one may be at fault itself.
    private static let failingStarts = 5
    private static let (pause, flapWindow) = (Duration.seconds(120), Duration.seconds(600))

    private var failed: Set<MachineID> = []
    private var lastFailure = Duration.zero
    private var lapses: [Duration] = []
    private var (lacksDisk, lacksMemory) = (false, false)

    mutating func noteStart() { failed = [] }

    mutating func noteFailedStart(of machine: MachineID, at now: Duration) {
        if now - lastFailure > Self.flapWindow { failed = [] }
        if failed.count < Self.failingStarts { failed.insert(machine) }
        lastFailure = now
    }

    /// The other nodes have taken this one for silent.
    mutating func noteLapse(at now: Duration) { lapses = lapses.suffix(1) + [now] }

    /// Notes the epoch that the daemon has started with. Two fencings count as two lapses; a restore is none.
    ///
    /// - Parameter sinceBoot: The same instant as `now`, on the clock that all processes of the host share.
    mutating func noteEpoch(_ epoch: String, after last: LastEpoch?, sinceBoot: Duration, at now: Duration) -> LastEpoch
    {
        let incarnation = { (epoch: String) in epoch.split(separator: "/").dropLast() }
        guard let last, incarnation(last.epoch) == incarnation(epoch) else { return LastEpoch(epoch: epoch) }
        guard last.epoch != epoch else { return last }
        if let earlier = last.changedAt, earlier <= sinceBoot { lapses = [now - (sinceBoot - earlier), now] }
        return LastEpoch(epoch: epoch, changedAt: sinceBoot)
    }

    /// Why the node takes no new VMs; nil if it does. Pressure ends only at twice the amount at which it began.
    mutating func trouble(disk: ByteCount, memory: ByteCount?, at now: Duration) -> (reason: String, message: String)? {
        lacksDisk = disk.bytes < Self.leastDisk.bytes * (lacksDisk ? 2 : 1)
        lacksMemory = memory?.bytes ?? .max < Self.leastMemory.bytes * (lacksMemory ? 2 : 1)
        if lacksDisk { return ("DiskPressure", "its disk is nearly full") }
        if lacksMemory { return ("MemoryPressure", "its memory is nearly exhausted") }
        if failed.count == Self.failingStarts, now - lastFailure < Self.pause {
            return ("StartsFailing", "its last \(Self.failingStarts) VMs failed to start")
        }
        if lapses.count == 2, lapses[1] - lapses[0] < Self.flapWindow, now - lapses[1] < Self.pause {
            return ("Flapping", "it keeps losing contact with the cluster")
        }
        return nil
    }
}
