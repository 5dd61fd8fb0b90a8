package enum ServicePhase: String, Codable, Sendable, CaseIterable {
    /// Replicas are being added or removed, or one is not ready.
    case converging
    /// Exactly the wanted replicas exist, and are ready.
    case running
    case updating
    case rollingBack = "rolling-back"
    /// It makes no progress, and has no version to return to. It keeps trying.
    case stalled
    case deleting
}

package struct ServiceStatus: Hashable, Codable, Sendable {
    package var phase = ServicePhase.converging
    /// The generation of the spec that this describes.
    package var observedGeneration: Int64 = 0
    /// The last version that all replicas have run; 0 before the first.
    package var rolledOutVersion = 0
    /// The replicas that take connections.
    package var ready = 0
    /// Those of them that run the current version.
    package var updated = 0
    /// What it is waiting for.
    package var message: String?
    package var replicas: [ServiceReplica] = []
    /// The volumes that replicas have had. None of them is ever created again, since it would be empty.
    package var volumes: [String] = []
    /// The backup schedules that single VMs were given, by their slots. Their successors inherit them.
    package var backups: [String: BackupSchedule]?

    package init() {}
}

/// A VM of a service.
package struct ServiceReplica: Hashable, Codable, Sendable {
    package enum State: String, Codable, Sendable, CaseIterable {
        case starting, ready, leaving
        /// Its node sends no heartbeats.
        case unreachable
    }

    package var name: String
    package var slot: Int
    package var version: Int
    package var state: State

    package init(name: String, slot: Int, version: Int, state: State) {
        self.name = name
        self.slot = slot
        self.version = version
        self.state = state
    }
}
