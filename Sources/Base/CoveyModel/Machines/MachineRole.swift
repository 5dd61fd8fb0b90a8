/// What a VM is for. A new role or ability does not compile until each pair is decided.
package enum MachineRole: Sendable, CaseIterable {
    case ordinary
    /// It claims its volumes at its start, as the VMs of Docker's clients do.
    case container
    /// It was created with `--rm`.
    case temporary
    /// It is idle in a pool.
    case pooled
    case task
    case serviceReplica

    package enum Ability: Sendable, CaseIterable {
        /// It can be protected against deletion.
        case protection
        /// It can have `--ha`.
        case failover
        /// It continues the backup schedule of a volume that it gets.
        case inheritedBackups
        /// It gets `--ha --replicate` from such a volume, since its creator has no way to ask for that.
        case inheritedFailover
        /// Its root disk can go to the trash.
        case trash
    }

    package func allows(_ ability: Ability) -> Bool {
        switch (self, ability) {
        case (.ordinary, .protection), (.ordinary, .failover), (.ordinary, .inheritedBackups), (.ordinary, .trash): true
        case (.ordinary, .inheritedFailover): false
        case (.container, .protection), (.container, .failover), (.container, .inheritedBackups), (.container, .trash),
            (.container, .inheritedFailover):
            true
        case (.temporary, .failover): true
        case (.temporary, .protection), (.temporary, .inheritedBackups), (.temporary, .inheritedFailover),
            (.temporary, .trash):
            false
        // Protection takes it out of its pool.
        case (.pooled, .protection): true
        case (.pooled, .failover), (.pooled, .inheritedBackups), (.pooled, .inheritedFailover), (.pooled, .trash): false
        case (.task, .protection), (.task, .failover), (.task, .inheritedBackups), (.task, .inheritedFailover),
            (.task, .trash):
            false
        case (.serviceReplica, .failover), (.serviceReplica, .inheritedBackups), (.serviceReplica, .trash): true
        case (.serviceReplica, .protection), (.serviceReplica, .inheritedFailover): false
        }
    }
}

extension MachineSpec {
    package var role: MachineRole {
        if task != nil { return .task }
        if pool != nil { return .pooled }
        if service != nil { return .serviceReplica }
        if removeWhenStopped { return .temporary }
        return claimsAtStart ? .container : .ordinary
    }

    /// An annotation of a container whose client does not wait for it.
    package static var detachedAnnotation: String { "detached" }

    /// Whether it runs once, and is then removed.
    package var isJob: Bool { task != nil || removeWhenStopped }

    /// Whether a copy of a volume at its start serves it as well as the volume. A server would keep stale data.
    package var mayReadCopies: Bool { isJob && ports.isEmpty && annotations?[Self.detachedAnnotation] == nil }
}
