/// The kinds of data that a node stores.
package enum DataKind: String, Codable, Sendable, CaseIterable {
    /// A VM's directory: its root disk, saved memory and logs.
    case vm
    case volume
    case snapshot
    case image
    case kernel
    /// A copy of the disks of another node's VM.
    case replica
}

/// One entry of a node's inventory: `docs/adr/0072-inventory.md`.
package struct DataItem: Hashable, Codable, Sendable {
    /// What a VM's directory says about the VM.
    package struct Machine: Hashable, Codable, Sendable {
        /// Whether it has a root disk.
        package var hasDisk = false
        /// The move that brought it here; nil if it was created here.
        package var move: MachineMove?
        /// Whether it came from a live migration that is not known to have completed.
        package var isTentative = false
        /// Its last run on this node; 0 if there was none.
        package var run: Int64 = 0
        /// Whether that run has a handle, so that its VMM may exist.
        package var hasHandle = false
        /// The volumes of that run.
        package var volumes: [VolumeID] = []
        /// The devices of that run.
        package var shape: MachineShape?
        /// Its saved memory.
        package var suspended: SuspendedRun?

        /// An empty directory.
        package init() {}
    }

    /// What it is.
    package var kind: DataKind
    /// The id of its VM, volume, snapshot, image or kernel.
    package var id: String
    /// Grows with each move of a VM or volume to another node. The other kinds are immutable, and have 0.
    package var generation: Int64 = 0
    /// The highest generation that this node has seen elsewhere.
    package var newest: Int64 = 0
    /// The size of a volume.
    package var size: ByteCount?
    /// Set for a VM.
    package var machine: Machine?
    /// The status with which a snapshot became ready.
    package var snapshot: SnapshotStatus?

    /// An item of the first generation.
    package init(_ kind: DataKind, id: String) { (self.kind, self.id) = (kind, id) }
}

extension VirtualMachine {
    /// Whether a new root disk would replace data. A failover without a replica starts from the image, and says so.
    package var needsExistingDisk: Bool {
        status.conditions.contains { $0.type == .diskMissing }
            || status.runGeneration > 0 && status.move?.hasCopy != false && status.move?.lacksRootDisk != true
    }
}

extension VolumeStatus {
    /// Records a move. The time keeps generations growing after a restore has set the record back.
    package mutating func move(to target: NodeID, at now: Timestamp) {
        (node, generation) = (target, max((generation ?? 0) + 1, now.milliseconds))
    }
}

extension CoveyError {
    /// A record's data is on none of the nodes.
    package static func dataMissing(_ kind: DataKind, _ name: String) -> CoveyError {
        CoveyError(
            .notFound, "no node has the current \(kind == .vm ? "root disk" : "data") of \(kind.rawValue) \(name)",
            remedy: "look for a copy with covey doctor --leaks on each node, or remove it: "
                + "covey \(kind.rawValue) rm \(name)",
            resource: ResourceReference(kind.rawValue, name))
    }
}
