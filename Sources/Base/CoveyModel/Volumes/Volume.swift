/// A disk of its own that outlives the machines that it is attached to.
package struct Volume: Hashable, Codable, Sendable {
    /// Id, name, tenant, labels.
    package var metadata: Metadata<Volume>
    /// What is wanted.
    package var spec: VolumeSpec
    /// What was seen.
    package var status: VolumeStatus

    /// Marks a volume that was created for one VM, under a generated name.
    package static let anonymousLabel = "covey.anonymous"
    /// Marks a volume in whose place containers get a common directory in memory. The value has its mount options.
    package static let tmpfsLabel = "covey.tmpfs"
    /// Has the uid of whoever made a volume stand for a host directory. Nobody else can set it.
    package static let binderLabel = "covey.binder"
    /// The options that a Docker client has given it, as JSON.
    package static let optionsLabel: String = "covey.docker.options"

    /// Puts the parts together.
    package init(metadata: Metadata<Volume>, spec: VolumeSpec, status: VolumeStatus) {
        self.metadata = metadata
        self.spec = spec
        self.status = status
    }
}

/// The id of a volume.
package typealias VolumeID = Identifier<Volume>

/// What lies on a volume when it is made.
package enum VolumeFormat: String, Codable, Sendable, CaseIterable {
    /// An ext4 file system, which the guest agent mounts.
    case ext4
    /// Nothing: the machine sees a block device.
    case raw
}

/// A machine that has a volume.
package struct VolumeAttachment: Hashable, Codable, Sendable {
    /// The machine.
    package var machine: MachineID
    /// Its name, for people; it follows when the machine is renamed.
    package var name: String
    /// Where the machine sees it.
    package var path: String
    /// Whether the machine may only read.
    package var readOnly: Bool

    /// Makes an attachment.
    package init(machine: MachineID, name: String, path: String, readOnly: Bool) {
        self.machine = machine
        self.name = name
        self.path = path
        self.readOnly = readOnly
    }
}

/// What is wanted of a volume.
package struct VolumeSpec: Hashable, Codable, Sendable {
    /// Its size; it grows and never shrinks.
    package var size: ByteCount
    /// What lies on it when it is made.
    package var format: VolumeFormat
    /// The volume that it was copied from; nil for a new one.
    package var source: VolumeID?
    /// The snapshot that it was restored from, for a new VM; nil for any other.
    package var snapshot: SnapshotID?
    /// The token of the upload that it was imported from; nil for any other.
    package var upload: String?
    /// Whether the fork of a stack provides its content.
    @FalseWhenAbsent package var isForked = false
    /// The machines that have it: one that may write, or any number that may read.
    package var attachments: [VolumeAttachment]
    /// Whether it is to be deleted.
    package var deleting: Bool
    /// The name of its ``DeletionReason``.
    package var deletionReason: String?
    @Boxed package var removal: Removal?
    /// Whether it refuses to be deleted or replaced.
    @FalseWhenAbsent package var protected = false

    /// Makes a spec of a volume that nobody has.
    package init(size: ByteCount, format: VolumeFormat = .ext4, source: VolumeID? = nil) {
        self.size = size
        self.format = format
        self.source = source
        attachments = []
        deleting = false
    }
}

/// What was seen of a volume.
package struct VolumeStatus: Hashable, Codable, Sendable {
    /// Whether it can be used.
    package var state: ArtifactState
    /// The node whose disk holds it.
    package var node: NodeID?
    /// Grows with each move to another node; nil before the first.
    package var generation: Int64?
    /// Its size on the node.
    package var size: ByteCount?
    /// Bytes that it takes on the node's disk.
    package var allocated: ByteCount?
    /// Why it failed.
    package var lastError: CoveyError?
    /// Set from when a replicated VM gives it up until another has a replica of its own.
    @Boxed package var replication: VolumeReplication?
    /// The schedule that its writers follow.
    @Boxed package var backups: VolumeBackups?

    /// The status of a volume that was just asked for.
    package init(state: ArtifactState = .pending, node: NodeID? = nil) {
        self.state = state
        self.node = node
    }

    /// Continues the backup schedule and the replication of the volume whose place it takes.
    package mutating func inheritProtection(of former: VolumeStatus) {
        backups = former.backups.map { VolumeBackups(schedule: $0.schedule) }
        replication = former.replication
        replication?.replica = nil
    }
}

/// A volume as a machine sees it.
package struct VolumeMount: Hashable, Codable, Sendable {
    /// The volume's name as the user wrote it.
    package var volume: String
    /// The volume that the name meant.
    package var volumeID: VolumeID?
    /// Where it is mounted; for a raw one, the link to its device.
    package var path: String
    /// Whether the machine may only read.
    package var readOnly: Bool
    /// Whether it is being taken from a machine that runs: its node unplugs it, and then it is gone. Until that it is
    /// nobody else's.
    @FalseWhenAbsent package var leaving: Bool
    /// Whether the volume was created for this VM, and is deleted with it under `--rm`.
    @FalseWhenAbsent package var anonymous = false

    /// Makes a mount.
    package init(volume: String, volumeID: VolumeID? = nil, path: String, readOnly: Bool = false) {
        self.volume = volume
        self.volumeID = volumeID
        self.path = path
        self.readOnly = readOnly
        _leaving = FalseWhenAbsent(wrappedValue: false)
    }

    /// Reads `NAME:PATH[:ro]`, or `PATH` for an anonymous volume. Nil for anything else.
    package init?(_ text: String) {
        if text.hasPrefix("/"), !text.utf8.contains(UInt8(ascii: ":")) {
            self.init(volume: "", path: text)
            return
        }
        let parts = text.split(separator: ":", omittingEmptySubsequences: false).map { String($0) }
        guard parts.count == 2 || (parts.count == 3 && (parts[2] == "ro" || parts[2] == "rw")), !parts[0].isEmpty,
            !parts[1].isEmpty
        else { return nil }
        self.init(volume: parts[0], path: parts[1], readOnly: parts.count == 3 && parts[2] == "ro")
    }
}

/// A disk that lives and dies with its machine.
package struct ScratchDisk: Hashable, Codable, Sendable {
    /// Its size.
    package var size: ByteCount
    /// Where it is mounted.
    package var path: String

    /// Where it is mounted unless somebody says otherwise.
    package static let standardPath = "/scratch"

    /// Makes one.
    package init(size: ByteCount, path: String = ScratchDisk.standardPath) {
        self.size = size
        self.path = path
    }

    /// Reads `SIZE` or `SIZE:PATH`. Nil for anything else.
    package init?(_ text: String) {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false).map { String($0) }
        guard parts.count == 1 || (parts.count == 2 && !parts[1].isEmpty), let size = ByteCount(parts[0]) else {
            return nil
        }
        self.init(size: size, path: parts.count == 2 ? parts[1] : ScratchDisk.standardPath)
    }
}
