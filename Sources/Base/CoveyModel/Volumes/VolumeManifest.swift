/// The first entry of an exported volume, as JSON.
package struct VolumeManifest: Hashable, Codable, Sendable {
    /// The newest format of the file that this version reads.
    package static let currentVersion = 1

    /// The file's format.
    package var version = Self.currentVersion
    /// The volume's name when it was exported.
    package var name: String
    /// Whether the guest agent mounts it.
    package var format: VolumeFormat

    /// Describes a volume.
    package init(name: String, format: VolumeFormat) {
        self.name = name
        self.format = format
    }
}
