package typealias BackupID = Identifier<Backup>

/// The disks of a VM or of a stack at one instant, in a backup store. The store describes it; the cluster has no record of it.
package struct Backup: Hashable, Codable, Sendable {
    package var id: BackupID
    /// The name of the store that lists it.
    package var store: String
    /// The VM's name at that time.
    package var vm: String
    package var vmID: MachineID
    /// The VM's tenant.
    package var tenant: String
    /// The instant that its disks show.
    package var takenAt: Timestamp
    /// Its data without holes, before compression and deduplication.
    package var size: ByteCount
    /// Whether a schedule made it, and so may delete it.
    package var scheduled: Bool
    /// The volumes that the VM could write to. Release 0.3.0 did not record them, nor the next two.
    @EmptyWhenAbsent package var volumeIDs: [VolumeID] = []
    /// The VM's service.
    package var service: String?
    /// The VM's place in its service or stack, which its successor takes.
    package var position: String?
    /// Its members, the volumes that they write to, and its host directories.
    @EmptyWhenAbsent package var holds: [BackupItem] = []
    /// What its workload declares, and it does not have.
    @EmptyWhenAbsent package var lacks: [BackupItem] = []
    /// What no later backup of its series has, so that it never expires. Only a list has it.
    @EmptyWhenAbsent package var heldFor: [BackupItem] = []
    /// Nil in a list.
    package var contents: BackupContents?
    /// Nil unless it is the backup of a stack, or a part of one. Only a VM's part has ``vm`` and ``vmID``.
    package var stack: StackBackupPart?
    /// Nil in a list.
    package var stackContents: StackContents?

    package init(
        id: BackupID, store: String, vm: String, vmID: MachineID, tenant: String, takenAt: Timestamp, size: ByteCount,
        scheduled: Bool
    ) {
        self.id = id
        self.store = store
        self.vm = vm
        self.vmID = vmID
        self.tenant = tenant
        self.takenAt = takenAt
        self.size = size
        self.scheduled = scheduled
    }
}

/// What a backup has. It leaves out the VM's spec, whose environment may hold secrets.
package struct BackupContents: Hashable, Codable, Sendable {
    /// The name of the image that the VM was created from.
    package var image: String
    /// The kernel's release.
    package var kernel: String
    package var rootDisk: ByteCount
    package var volumes: [BackupVolume]
    /// The secrets that the VM needs. It has only their names.
    @EmptyWhenAbsent package var secrets: [String] = []
    /// In the order of their archives.
    @EmptyWhenAbsent package var directories: [BackupDirectory] = []

    package init(image: String, kernel: String, rootDisk: ByteCount, volumes: [BackupVolume]) {
        self.image = image
        self.kernel = kernel
        self.rootDisk = rootDisk
        self.volumes = volumes
    }
}

/// A volume in a backup.
package struct BackupVolume: Hashable, Codable, Sendable {
    package var name: String
    package var labels: [String: String]
    package var size: ByteCount
    package var format: VolumeFormat
    /// Where the VM mounts it.
    package var path: String
    package var readOnly: Bool

    package init(
        name: String, labels: [String: String], size: ByteCount, format: VolumeFormat, path: String, readOnly: Bool
    ) {
        self.name = name
        self.labels = labels
        self.size = size
        self.format = format
        self.path = path
        self.readOnly = readOnly
    }
}

/// The parameters of an ``OperationKind/backUpMachine``, whose target id is the new backup's.
package struct BackupRequest: Hashable, Codable, Sendable {
    package var machine: MachineID
    /// The store's name.
    package var store: String
    package var scheduled: Bool
    /// What the caller has named. The schedule's names count too.
    package var scope: BackupScope?

    package init(machine: MachineID, store: String, scheduled: Bool) {
        self.machine = machine
        self.store = store
        self.scheduled = scheduled
    }
}

extension VirtualMachine {
    /// Whether its root disk is its own, and no longer only its image or what it is being copied from.
    package var hasOwnDisk: Bool { !beginsAsCopy && (status.runGeneration > 0 || status.copiedFrom != nil) }

    /// Errors: ``ErrorCode/conflict`` if it has nothing to back up, and is not starting either.
    package func checkBackup() throws(CoveyError) {
        let name = metadata.name
        let resource = ResourceReference("vm", name)
        guard !spec.deleting else { throw CoveyError(.conflict, "vm \(name) is being deleted", resource: resource) }
        guard hasOwnDisk || spec.wanted != .stopped && status.phase.isBeginning else {
            throw CoveyError(
                .conflict, "vm \(name) has no disk yet", remedy: "start it first: covey vm start \(name)",
                resource: resource)
        }
    }
}
