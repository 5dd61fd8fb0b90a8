/// A snapshot's copy of a volume that its VM could write to. It is a file of the snapshot, and has no record of its own.
package struct SnapshotVolume: Hashable, Codable, Sendable {
    /// The volume that was copied, which may have been deleted since.
    package var id: VolumeID
    /// Its name at that time.
    package var name: String
    /// Where the VM had it.
    package var path: String
    /// Whether the guest agent mounts it.
    package var format: VolumeFormat
    /// The size of the device.
    package var size: ByteCount
    /// The disk space of the copy.
    package var allocated: ByteCount

    /// Describes a copy.
    package init(
        id: VolumeID, name: String, path: String, format: VolumeFormat, size: ByteCount, allocated: ByteCount
    ) {
        self.id = id
        self.name = name
        self.path = path
        self.format = format
        self.size = size
        self.allocated = allocated
    }
}

extension Snapshot {
    /// What a revert overwrites: `the root disk of vm db, volume data (/data)`.
    package var overwrittenDisks: String {
        let volumes = status.volumes.map { "volume \($0.name) (\($0.path))" }
        return (["the root disk of vm \(spec.machine.name)"] + volumes).joined(separator: ", ")
    }

    /// Errors: ``ErrorCode/unsupported`` if it has volumes.
    ///
    /// - Parameter user: What cannot use such a snapshot, such as `a pool`.
    package func requireNoVolumes(for user: String) throws(CoveyError) {
        guard let volume = status.volumes.first else { return }
        throw CoveyError(
            .unsupported, "snapshot \(metadata.name) contains volume \(volume.name), which \(user) cannot use",
            remedy: "take a snapshot with the volume detached or attached with :ro, or use covey snapshot restore",
            resource: ResourceReference("snapshot", metadata.name))
    }
}
