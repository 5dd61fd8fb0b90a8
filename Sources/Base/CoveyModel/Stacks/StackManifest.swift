/// Describes a stack's backup, and all that is needed to create the stack on a new host.
///
/// Whoever controls a store can write it, so a restore checks it like any request.
package struct StackManifest: VersionedManifest, Hashable {
    /// A resource, and the part of the backup that has its data.
    package struct Entry<Resource: Hashable & Codable & Sendable>: Hashable, Codable, Sendable {
        package var resource: Resource
        /// Nil if the backup has no data of it, or if a VM's part has that.
        package var part: BackupID?

        package init(_ resource: Resource, part: BackupID?) {
            self.resource = resource
            self.part = part
        }
    }

    package static let currentVersion = 1

    package var version = StackManifest.currentVersion
    package var name: String
    package var declaration: StackDeclaration
    package var backups: BackupSchedule?
    /// Also those of its services.
    package var machines: [Entry<VirtualMachine>] = []
    package var services: [ReplicatedService] = []
    package var volumes: [Entry<Volume>] = []
    package var networks: [Network] = []
    package var images: [Entry<Image>] = []
    package var kernels: [Entry<Kernel>] = []
    package var secrets: [SecretNeed] = []

    package init(_ record: StackRecord) {
        name = record.metadata.name
        declaration = record.spec.declaration
        backups = record.spec.backups
    }

    /// All other parts of its backup.
    package var parts: [BackupID] {
        machines.compactMap(\.part) + volumes.compactMap(\.part) + images.compactMap(\.part)
            + kernels.compactMap(\.part)
    }

    package var contents: StackContents {
        var contents = StackContents()
        for entry in machines { contents.machines[entry.resource.metadata.name] = entry.part?.description ?? "" }
        contents.services = services.map(\.metadata.name).sorted()
        contents.volumes = volumes.map(\.resource.metadata.name).sorted()
        contents.networks = networks.map(\.metadata.name).sorted()
        contents.images = images.map(\.resource.metadata.name).sorted()
        contents.kernels = kernels.map(\.resource.metadata.name).sorted()
        contents.secrets = secrets.map(\.name)
        return contents
    }
}
