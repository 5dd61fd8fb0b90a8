/// Data on one node that a command is about to move to the trash, all at once.
package struct TrashDemand: Hashable, Sendable {
    package var tenant: String
    /// The VMs whose root disks go.
    package var machines: [MachineID] = []
    package var volumes: [VolumeID] = []
    package var snapshots: [SnapshotID] = []
    /// The space that the command will take besides.
    package var written = ByteCount(0)

    package init(tenant: String) { self.tenant = tenant }
}

extension CoveyError {
    /// The refusal of a command whose data the trash cannot keep.
    ///
    /// - Parameter alternative: What deletes the data all the same, such as `add --purge`.
    package static func trashCannotKeep(_ what: String, because obstacle: String, or alternative: String) -> CoveyError
    {
        CoveyError(
            .exhausted, "the trash cannot keep \(what): \(obstacle)",
            remedy: "make room (see covey trash ls), or to delete the data for good, \(alternative)", retryable: false)
    }
}
