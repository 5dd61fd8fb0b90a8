/// The description of a backup in its store.
package protocol VersionedManifest: Codable, Sendable {
    /// The newest format that this version reads. A manifest has its own as `version`.
    static var currentVersion: Int { get }
}

/// Describes a VM's archive, and all that is needed to create its VM on a new host.
///
/// Whoever controls a store can write it, so a restore checks it like any request.
package struct BackupManifest: VersionedManifest, Hashable {
    package static let currentVersion = 1

    package var version = BackupManifest.currentVersion
    package var contents: BackupContents
    package var architecture: Architecture
    package var machine: VirtualMachine
    /// The image's command and environment. Its files are part of the root disk.
    package var configuration: ImageConfiguration
    /// `sha256:` and the digest of the kernel's ELF file.
    package var kernelDigest: String
    /// The networks that the VM was on.
    package var networks: [Network]
    /// Nil if it is from a release that backed up no directories.
    package var scope: BackupScope?

    package init(
        contents: BackupContents, architecture: Architecture, machine: VirtualMachine,
        configuration: ImageConfiguration, kernelDigest: String, networks: [Network]
    ) {
        self.contents = contents
        self.architecture = architecture
        self.machine = machine
        self.configuration = configuration
        self.kernelDigest = kernelDigest
        self.networks = networks
    }
}
