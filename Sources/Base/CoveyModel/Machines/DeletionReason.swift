/// Why a VM or a volume is deleted.
package enum DeletionReason: String, Sendable, CaseIterable {
    /// A user has removed it, or its service, task or pool.
    case requested
    /// A user has removed it, and wants nothing of it in the trash.
    case purged
    /// It was only to exist for one run.
    case finished
    /// Its time to live has ended.
    case expired
    /// A restore, its service or its stack has replaced it, or its service has been scaled down.
    case replaced
    /// Its creation has failed or was cancelled, so nobody was told that it exists.
    case failedCreation = "failed-creation"

    /// From a record. A name that is missing or unknown counts as a user's request.
    package init(stored name: String?) { self = name.flatMap(DeletionReason.init) ?? .requested }

    /// Whether Covey has decided it, and a user may want the data back.
    package var isInferred: Bool {
        switch self {
        case .expired, .replaced: true
        case .requested, .purged, .finished, .failedCreation: false
        }
    }
}

extension MachineSpec {
    /// Whether it refuses to be deleted. Release 0.3.0 stored the flag for a task's VM, whose attempt ends with it.
    package var isProtected: Bool { protected && role != .task }
}
