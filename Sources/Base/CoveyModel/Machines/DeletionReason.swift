/// Why a VM is deleted.
package enum DeletionReason: String, Sendable, CaseIterable {
    /// A user has removed it, or its service, task or pool.
    case requested
    /// It was only to exist for one run.
    case finished
    /// Its time to live has ended.
    case expired
    /// Its service or its stack has replaced it, or its service has been scaled down.
    case replaced
    /// Its creation has failed or was cancelled, so nobody was told that it exists.
    case failedCreation = "failed-creation"

    /// Whether Covey has decided it, and a user may want the data back.
    package var isInferred: Bool {
        switch self {
        case .expired, .replaced: true
        case .requested, .finished, .failedCreation: false
        }
    }
}

extension MachineSpec {
    /// Whether it refuses to be deleted. Release 0.3.0 stored the flag for a task's VM, whose attempt ends with it.
    package var isProtected: Bool { protected && role != .task }

    /// Whether its deletion leaves its root disk in the trash.
    package var leavesTrash: Bool {
        role.allows(.trash) && deletionReason.flatMap(DeletionReason.init)?.isInferred == true
    }
}
