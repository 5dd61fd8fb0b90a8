/// Something that uses a VM's disks or its VMM for a while. A new case does not compile until each pair is decided.
///
/// The cases up to ``deletion`` show in the VM's record. The others exist only on its node, as leases on its disks.
package enum Activity: Sendable, CaseIterable {
    case start
    /// A stop, a restart, or the shutdown of its host.
    case stop
    case suspend
    /// A fork or a snapshot.
    case capture
    /// The source of a fork or a snapshot continues, or a failed one is rolled back.
    case resumption
    case migration
    /// It gets its disks from a snapshot, a fork or the source of a clone.
    case restore
    /// A change of its disks while it runs. Its record shows a volume that is being detached.
    case hotplug
    case deletion
    /// `covey cp` has mounted a disk of a stopped VM for writing.
    case fileCopy
    /// Its disks return from the trash.
    case recovery
    /// A disk that nothing writes to is read: for a clone, an image, a backup, an export, a snapshot or a cold move.
    case idleCopy
    /// Its VMM copies its disks, for a backup or a volume's copy.
    case liveCopy
    /// Its VMM copies the changes of its disks for their replica.
    case replicaRound
    /// Its disks are sent to their replica after a run.
    case finalRound

    package enum Outcome: Sendable {
        /// Both run concurrently, or they never overlap because only one of them needs a running VM.
        case proceeds
        /// It waits, or is refused if a user can try again.
        case waits
        /// The other one ends or fails.
        case interrupts
    }

    /// What happens if this one is to begin while `other` is under way.
    package func outcome(during other: Activity) -> Outcome {
        switch self {
        case .start:
            switch other {
            case .start, .stop, .suspend, .migration, .deletion, .fileCopy, .recovery, .idleCopy: .waits
            case .finalRound: .interrupts
            case .capture, .resumption, .restore, .hotplug, .liveCopy, .replicaRound: .proceeds
            }
        case .stop:
            switch other {
            // Only a clean stop waits, and only if the guest is paused for the copy.
            case .liveCopy: .waits
            case .start, .capture, .migration, .replicaRound: .interrupts
            case .stop, .suspend, .resumption, .restore, .hotplug, .deletion, .fileCopy, .recovery, .idleCopy,
                .finalRound:
                .proceeds
            }
        case .suspend:
            switch other {
            case .suspend, .deletion, .liveCopy, .replicaRound: .waits
            case .migration: .interrupts
            case .start, .stop, .capture, .resumption, .restore, .hotplug, .fileCopy, .recovery, .idleCopy, .finalRound:
                .proceeds
            }
        case .capture:
            switch other {
            case .capture, .deletion, .fileCopy, .recovery, .idleCopy, .liveCopy, .replicaRound: .waits
            case .migration, .finalRound: .interrupts
            case .start, .stop, .suspend, .resumption, .restore, .hotplug: .proceeds
            }
        case .resumption:
            switch other {
            case .deletion: .waits
            case .start, .stop, .suspend, .capture, .resumption, .migration, .restore, .hotplug, .fileCopy, .recovery,
                .idleCopy, .liveCopy, .replicaRound, .finalRound:
                .proceeds
            }
        case .migration:
            switch other {
            case .capture, .resumption, .migration, .restore, .hotplug, .deletion, .fileCopy, .recovery, .liveCopy,
                .replicaRound:
                .waits
            case .finalRound: .interrupts
            case .start, .stop, .suspend, .idleCopy: .proceeds
            }
        case .restore:
            switch other {
            case .start, .stop, .suspend, .capture, .resumption, .deletion, .fileCopy, .recovery, .idleCopy: .waits
            case .migration, .restore, .finalRound: .interrupts
            case .hotplug, .liveCopy, .replicaRound: .proceeds
            }
        case .hotplug:
            switch other {
            case .start, .stop, .suspend, .deletion, .liveCopy: .waits
            case .migration, .finalRound: .interrupts
            case .capture, .resumption, .restore, .hotplug, .fileCopy, .recovery, .idleCopy, .replicaRound: .proceeds
            }
        case .deletion:
            switch other {
            // The volumes that stay get their last writes replicated.
            case .finalRound: .waits
            case .start, .stop, .suspend, .capture, .resumption, .migration, .restore, .hotplug, .fileCopy, .idleCopy,
                .liveCopy, .replicaRound:
                .interrupts
            case .deletion, .recovery: .proceeds
            }
        case .fileCopy, .recovery:
            switch other {
            case .start, .stop, .suspend, .capture, .resumption, .restore, .deletion, .fileCopy, .recovery, .idleCopy:
                .waits
            case .migration, .finalRound: .interrupts
            case .hotplug, .liveCopy, .replicaRound: .proceeds
            }
        case .idleCopy:
            switch other {
            case .start, .stop, .suspend, .capture, .resumption, .migration, .restore, .deletion, .fileCopy, .recovery:
                .waits
            case .hotplug, .idleCopy, .liveCopy, .replicaRound, .finalRound: .proceeds
            }
        case .liveCopy:
            switch other {
            case .start, .stop, .suspend, .capture, .resumption, .migration, .restore, .hotplug, .deletion: .waits
            case .fileCopy, .recovery, .idleCopy, .liveCopy, .replicaRound, .finalRound: .proceeds
            }
        case .replicaRound:
            switch other {
            // A round would leave out a volume that is being detached, before that has taken its replica along.
            case .suspend, .capture, .resumption, .migration, .restore, .hotplug, .deletion: .waits
            case .start, .stop, .fileCopy, .recovery, .idleCopy, .liveCopy, .replicaRound, .finalRound: .proceeds
            }
        case .finalRound:
            switch other {
            case .start, .stop, .suspend, .capture, .resumption, .migration, .restore, .hotplug, .fileCopy, .recovery:
                .waits
            case .deletion, .idleCopy, .liveCopy, .replicaRound, .finalRound: .proceeds
            }
        }
    }

    /// Completes "vm web …" or "volume data …" while this is under way.
    package var state: String {
        switch self {
        case .start: "is starting"
        case .stop: "is stopping"
        case .suspend: "is being suspended"
        case .capture, .resumption: "is being forked or snapshotted"
        case .migration: "is being migrated"
        case .restore: "has not got its disks from its source yet"
        case .hotplug: "has a volume that is being detached"
        case .deletion: "is being deleted"
        case .fileCopy: "is in use by covey cp"
        case .recovery: "is being restored from the trash"
        case .idleCopy, .liveCopy: "is being copied"
        case .replicaRound, .finalRound: "is being replicated"
        }
    }
}
