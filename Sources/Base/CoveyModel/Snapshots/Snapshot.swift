/// The id of a snapshot.
package typealias SnapshotID = Identifier<Snapshot>

/// A machine as it was at one moment: its disk, and where it ran also its memory with all that ran in it.
///
/// It stands by itself: neither the machine nor others that began with it are needed, and it needs none of them.
package struct Snapshot: Hashable, Codable, Sendable {
    /// Id, name, labels.
    package var metadata: Metadata<Snapshot>
    /// What is wanted.
    package var spec: SnapshotSpec
    /// What was seen.
    package var status: SnapshotStatus

    /// Puts the parts together.
    package init(metadata: Metadata<Snapshot>, spec: SnapshotSpec, status: SnapshotStatus) {
        self.metadata = metadata
        self.spec = spec
        self.status = status
    }
}

/// What is wanted of a snapshot.
package struct SnapshotSpec: Hashable, Codable, Sendable {
    /// The machine that it is of, which may be gone by now.
    package var machine: MachineSource
    /// What machines that begin with it are to be; its origin names the template.
    @Boxed package var content: MachineSpec
    /// The snapshot that the machine had begun with, or that was taken of it last; nil is none.
    package var parent: SnapshotID?
    /// Whether the machine had memory to be kept when it was asked for.
    package var wantsMemory: Bool
    /// Whether it is to be deleted.
    package var deleting: Bool
    /// Whether its schedule has asked for that.
    @FalseWhenAbsent package var expired = false
    @Boxed package var removal: Removal?

    /// What is wanted of one that was just asked for.
    package init(machine: MachineSource, content: MachineSpec, parent: SnapshotID? = nil, wantsMemory: Bool = false) {
        self.machine = machine
        self.content = content
        self.parent = parent
        self.wantsMemory = wantsMemory
        deleting = false
    }
}

/// What was seen of a snapshot.
package struct SnapshotStatus: Hashable, Codable, Sendable {
    /// Whether it can be used.
    package var state: ArtifactState
    /// The node whose disk holds it.
    package var node: NodeID?
    /// The moment that it shows.
    package var takenAt: Timestamp?
    /// How long the machine stood still for it, in milliseconds; nil where it did not run.
    package var stoodStillMilliseconds: Int64?
    /// Bytes of memory and devices; nil where the disk alone is kept.
    package var memory: ByteCount?
    /// Bytes that the disk had written since what it stood on before.
    package var disk: ByteCount?
    /// The copies of the VM's writable volumes, from the same instant as the disk.
    @EmptyWhenAbsent package var volumes: [SnapshotVolume] = []
    /// The VMM that wrote the memory; nil without one.
    package var driver: DriverName?
    /// The VMM's version.
    package var vmmVersion: String?
    /// The accelerator that the memory was written under.
    package var accelerator: Accelerator?
    /// Why it failed.
    package var lastError: CoveyError?

    /// The status of one that was just asked for.
    package init(state: ArtifactState = .pending, node: NodeID? = nil) {
        self.state = state
        self.node = node
    }
}

/// Snapshots that a machine's node takes by itself while the machine runs.
package struct SnapshotSchedule: Hashable, Codable, Sendable {
    /// From one to the next, in milliseconds.
    package var everyMilliseconds: Int64
    /// So many of them stay; the oldest goes when there is one more.
    package var keep: Int

    /// The label of a snapshot that was taken by a schedule; its value is the machine's id.
    package static let label = "covey.schedule"

    /// A schedule. Errors: ``ErrorCode/invalid`` for one that no machine can have.
    package init(every: Duration, keep: Int) throws(CoveyError) {
        guard every >= .seconds(60), every <= .seconds(366 * 86_400) else {
            throw CoveyError(.invalid, "--every \(every.text) is out of range", remedy: "use 1m to 366d, such as 6h")
        }
        guard (1...100).contains(keep) else {
            throw CoveyError(.invalid, "--keep \(keep) is out of range", remedy: "use 1 to 100")
        }
        everyMilliseconds = every.wholeMilliseconds
        self.keep = keep
    }

    /// From one to the next.
    package var every: Duration { .milliseconds(everyMilliseconds) }
}

extension Identifier<Snapshot> {
    /// What its files are called, and what machines begin with.
    package var template: TemplateID { TemplateID(high: high, low: low) }
}

extension Identifier<ForkTemplate> {
    /// The snapshot that it is, where it is one.
    package var snapshot: SnapshotID { SnapshotID(high: high, low: low) }
}

extension VirtualMachine {
    /// Errors: why no snapshot can be taken of it, before anything of it is stopped.
    ///
    /// - Parameter drivers: The drivers whose machines can be forked.
    package func checkSnapshot(drivers: [DriverName]) throws(CoveyError) {
        let isPaused = status.phase == .paused && spec.wanted == .paused && spec.pool == nil
        guard status.phase == .stopped || status.phase == .failed || isPaused else {
            return try checkFork(drivers: drivers, isSnapshot: true)
        }
        let name = metadata.name
        let resource = ResourceReference("vm", name)
        try require(.capture)
        guard pendingFork == nil else {
            throw CoveyError(
                .conflict, "vm \(name) is already being forked or snapshotted",
                remedy: "try again when it has finished", resource: resource, retryable: true)
        }
        guard status.runGeneration > 0 || status.copiedFrom != nil else {
            throw CoveyError(
                .conflict, "vm \(name) has never run and has no disk yet",
                remedy: "start it first, or create identical VMs with covey vm create", resource: resource)
        }
        try checkForkable(drivers: drivers)
    }
}

extension Snapshot {
    /// The label of a replica on another node, with the original's id.
    package static let replicaLabel = "covey.replica-of"
    /// A snapshot that has this label, with the id of its VM, is deleted with that VM unless a pool or task uses it.
    package static let ownerLabel = "covey.owner"
}
