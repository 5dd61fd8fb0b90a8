internal import CoveyModel

/// Follows the backup schedule of each volume, whichever VM has it, and compares the statuses with the store.
struct BackupCheck {
    /// The retention count of every schedule.
    static let keep = 1

    /// All VMs that were seen, with the volumes that they have written to.
    private var writers: [MachineID: Set<VolumeID>] = [:]
    private var scheduled: Set<VolumeID> = []
    /// A restore of the cluster's state exempts the existing backups from retention.
    private var isRestored = false

    /// The restored records may be from before a schedule.
    mutating func noteRestore() {
        scheduled = []
        isRestored = true
    }

    mutating func forget(_ volume: VolumeID) { scheduled.remove(volume) }

    mutating func observe(_ records: Records) {
        for machine in records.machines {
            writers[machine.metadata.id, default: []].formUnion(machine.writtenVolumes)
            if machine.spec.backups != nil { scheduled.formUnion(machine.writtenVolumes) }
        }
    }

    /// A volume's backups continue with its next writer.
    func checkSchedules(_ records: Records) throws(Violation) {
        for machine in records.machines
        where machine.spec.backups == nil && !machine.spec.removeWhenStopped && !machine.spec.deleting {
            guard let id = scheduled.intersection(machine.writtenVolumes).min() else { continue }
            let name = records.volumes.first { $0.metadata.id == id }?.metadata.name ?? "\(id)"
            throw Violation(
                .keepsBackups, "volume \(name) was backed up, and vm \(machine.metadata.name) has no schedule")
        }
    }

    /// Checks a VM that says that it is backed up.
    func check(_ machine: VirtualMachine, in records: Records, against backups: [Backup]) throws(Violation) {
        let id = machine.metadata.id
        let name = machine.metadata.name
        let volumes = machine.writtenVolumes
        let covering = backups.filter {
            $0.vmID == id || !volumes.isEmpty && writers[$0.vmID]?.isSuperset(of: volumes) == true
        }
        guard !covering.isEmpty else {
            throw Violation(.backedUpIsTrue, "vm \(name) is BackedUp, and the store has none")
        }
        guard !isRestored, !volumes.isEmpty, writers[id] == volumes,
            let newest = covering.last(where: { $0.scheduled && $0.vmID == id })
        else { return }
        let present = Set(records.machines.map(\.metadata.id))
        let left = covering.filter {
            $0.scheduled && $0.takenAt < newest.takenAt && writers[$0.vmID] == volumes && !present.contains($0.vmID)
        }
        // The last backup of a volume stays.
        guard Set(newest.volumeIDs).isSuperset(of: left.flatMap(\.volumeIDs)) else { return }
        // It may be about to make its next backup, after one during which the predecessor still existed.
        guard left.count >= Self.keep, machine.status.phase == .running else { return }
        throw Violation(.expiresBackups, "the backups of \(left.map(\.vm)) stay after those of vm \(name)")
    }
}

extension VirtualMachine {
    var isBackedUp: Bool { status.conditions.contains { $0.type == .backedUp && $0.state == .yes } }

    fileprivate var writtenVolumes: Set<VolumeID> { Set(spec.volumes.filter { !$0.readOnly }.compactMap(\.volumeID)) }
}
