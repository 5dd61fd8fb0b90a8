/// Makes a ``Backup`` a part of a stack's backup.
package struct StackBackupPart: Hashable, Codable, Sendable {
    package enum Role: String, Codable, Sendable {
        /// It has only the ``StackManifest``, is written last, and stands for all parts.
        case whole
        /// The ordinary backup of one VM.
        case machine
        /// An image, a kernel, or a volume that no VM has. It has no manifest of its own.
        case data
    }

    /// The stack's name.
    package var name: String
    /// The id of the whole.
    package var backup: BackupID
    package var series: BackupSeries
    package var role: Role
    /// Nil unless the stack was restored, and for the other parts.
    package var lineage: BackupLineage?

    package init(name: String, backup: BackupID, series: BackupSeries, role: Role) {
        self.name = name
        self.backup = backup
        self.series = series
        self.role = role
    }

    package func with(_ role: Role) -> StackBackupPart {
        StackBackupPart(name: name, backup: backup, series: series, role: role)
    }
}

/// The parameters of an ``OperationKind/backUpStack``.
///
/// The node of the first operation leads: it gives each node with disks an operation of its own, with a ``Share``.
package struct StackBackupRequest: Hashable, Codable, Sendable {
    /// What one node backs up, each with the id of its part.
    package struct Share: Hashable, Codable, Sendable {
        package var leader: NodeID
        /// The operations of all shares, with this one.
        package var peers: [OperationID]
        package var machines: [String: BackupID] = [:]
        /// Those that none of the VMs has.
        package var volumes: [String: BackupID] = [:]
        /// The volumes of the VMs, as the manifest lists them.
        package var mounted: Set<VolumeID> = []

        package init(leader: NodeID, peers: [OperationID]) {
            self.leader = leader
            self.peers = peers
        }
    }

    package var whole: StackBackupPart
    /// The store's name.
    package var store: String
    package var scheduled: Bool
    /// What the caller has named; in a share, also what the schedule has.
    package var scope: BackupScope?
    /// Nil for the leading operation.
    package var share: Share?

    package init(whole: StackBackupPart, store: String, scheduled: Bool) {
        self.whole = whole
        self.store = store
        self.scheduled = scheduled
    }
}

/// What a stack's backup has, by name.
package struct StackContents: Hashable, Codable, Sendable {
    /// The id of each VM's own backup; empty for one that has no disk.
    package var machines: [String: String] = [:]
    package var services: [String] = []
    package var volumes: [String] = []
    package var networks: [String] = []
    package var images: [String] = []
    package var kernels: [String] = []
    /// It has only their names.
    package var secrets: [String] = []

    package init() {}
}

extension Backup {
    /// A part of a stack's backup that belongs to no VM.
    package init(
        id: BackupID, _ part: StackBackupPart, store: String, tenant: String, takenAt: Timestamp, size: ByteCount
    ) {
        self.init(
            id: id, store: store, vm: "", vmID: MachineID(high: 0, low: 0), tenant: tenant, takenAt: takenAt,
            size: size,
            scheduled: false)
        stack = part
    }

    package var isOfWholeStack: Bool { stack?.role == .whole }

    /// Whether it has the disks and the manifest of one VM.
    package var isOfMachine: Bool { stack == nil || stack?.role == .machine }
}
