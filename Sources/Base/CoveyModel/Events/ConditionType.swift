/// What a ``Condition`` is about. It is no enumeration, because a newer node may store others.
package struct ConditionType: RawRepresentable, Hashable, Codable, Sendable, ExpressibleByStringLiteral,
    CustomStringConvertible
{
    package let rawValue: String

    package init(rawValue: String) { self.rawValue = rawValue }
    package init(stringLiteral value: String) { rawValue = value }

    package var description: String { rawValue }

    package static let ready: Self = "Ready"
    package static let healthy: Self = "Healthy"
    package static let guestReachable: Self = "GuestReachable"
    package static let handle: Self = "Handle"
    package static let restartNeeded: Self = "RestartNeeded"
    package static let idle: Self = "Idle"
    package static let egressDenied: Self = "EgressDenied"
    package static let expiring: Self = "Expiring"
    package static let networkReady: Self = "NetworkReady"
    package static let networksReady: Self = "NetworksReady"
    package static let hostNames: Self = "HostNames"
    package static let interfaces: Self = "Interfaces"
    package static let limits: Self = "Limits"
    package static let recordsReadable: Self = "RecordsReadable"
    package static let snapshotsFail: Self = "SnapshotsFail"
    package static let store: Self = "Store"
    package static let storeWritable: Self = "StoreWritable"
    package static let configurationApplied: Self = "ConfigurationApplied"
    package static let configurationReadable: Self = "ConfigurationReadable"
    /// The type of what is said of a machine's shared folders: false while one is not served any more.
    package static let shares: Self = "Shares"
    /// True once the guest kernel has killed a process for lack of memory, until the next start.
    package static let outOfMemory: Self = "OutOfMemory"
    /// False if a VM's last backup failed, or its scheduled one is overdue.
    package static let backedUp: Self = "BackedUp"
    /// The condition that says why a volume that was to be taken from a running machine is there still.
    package static let volumeKept: Self = "VolumeKept"
    /// Set while a VM runs in a shared kernel. Its reason is the kernel's id, and its message names the other members.
    package static let sharedKernel: Self = "SharedKernel"
    /// Set if another VM wrote to one of its shared directories when it started.
    package static let separateLocks: Self = "SeparateLocks"
    /// Set if a container reads copies of volumes, because other VMs were writing to them when it started.
    package static let volumeCopies: Self = "VolumeCopies"
    /// True for a running VM while its host's disk is full. It is also the reason of `Ready` while that pauses the VM.
    package static let diskFull: Self = "DiskFull"
    /// True once the guard of a VM's node kills it when the node is cut off.
    package static let fenced: Self = "Fenceable"
    /// True while an HA VM of a lost node cannot be moved.
    package static let failoverBlocked: Self = "FailoverBlocked"
    /// True once a VM's node has seen it run for longer than its replica may lag.
    package static let replicaBehind: Self = "ReplicaBehind"
    /// Whether a failover would start the VM from its replica now, and the replica is being updated.
    package static let replicated: Self = "Replicated"
    /// False while no other node is prepared for an HA VM that is not replicated.
    package static let standby: Self = "Standby"
    /// True once an unhealthy VM is no longer restarted.
    package static let gaveUp: Self = "RestartsExhausted"
    /// False while a node takes no new VMs because of its own state.
    package static let schedulable: Self = "Schedulable"
    /// False while a VM waits for a node or for capacity, and while it is being preempted.
    package static let scheduled: Self = "Scheduled"
    /// True if a restore found no current copy of a VM's root disk.
    package static let diskMissing: Self = "DiskMissing"
    /// Says why a running VM gets no file events from one of its shares.
    package static let shareEvents: Self = "ShareEvents"
    /// True once a replica that leaves its service has no open connections.
    package static let drained: Self = "Drained"
}
