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

    /// What restricts a stack that is a copy. It has no expiry, since a manifest must not make Covey delete a stack.
    package struct Fork: Hashable, Codable, Sendable {
        package var original: String
        /// Its ids are unique, so they match nothing on another cluster.
        package var boundary: StackBoundary
        package var keepsLabels: Bool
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
    /// Nil if it is from a release that backed up no directories.
    package var scope: BackupScope?
    /// Nil if the stack is no copy.
    package var fork: Fork?

    package init(_ record: StackRecord) {
        name = record.metadata.name
        declaration = record.spec.declaration
        backups = record.spec.backups
        fork = record.spec.fork.map { Fork(original: $0.original, boundary: $0.boundary, keepsLabels: $0.keepsLabels) }
    }

    /// All other parts of its backup.
    package var parts: [BackupID] {
        machines.compactMap(\.part) + volumes.compactMap(\.part) + images.compactMap(\.part)
            + kernels.compactMap(\.part)
    }

    /// Its members and volumes.
    package var items: [BackupItem] {
        machines.filter { $0.resource.spec.service == nil }.map { BackupItem(.vm, $0.resource.metadata.name) }
            + services.map { BackupItem(.service, $0.metadata.name) } + volumes.map { BackupItem($0.resource) }
    }

    /// Whether it has a member or a volume with an item's name.
    package func has(_ item: BackupItem) -> Bool {
        items.contains { $0.name == item.name && ($0.kind == .volume) == (item.kind == .volume) }
    }

    /// What it declares and does not have.
    package var undelivered: [BackupItem] {
        let declared: [BackupItem] =
            declaration.workloads.keys.map { BackupItem(.vm, $0) } + declaration.volumes.map { BackupItem(.volume, $0) }
        return declared.filter { !has($0) }.distinct
    }

    /// Takes a member or a volume from an earlier backup, with what it needs and this one lacks.
    package mutating func take(_ item: BackupItem, from older: StackManifest) {
        func add<Resource>(_ found: [Resource], to own: inout [Resource], name: (Resource) -> String) {
            let known: Set<String> = Set(own.map(name))
            own += found.filter { !known.contains(name($0)) }
        }
        let isVolume: Bool = item.kind == .volume
        let vms: [Entry<VirtualMachine>] = older.machines.filter {
            !isVolume && $0.resource.spec.service == nil && $0.resource.metadata.name == item.name
        }
        let replicated: [ReplicatedService] = older.services.filter { !isVolume && $0.metadata.name == item.name }
        let specs: [MachineSpec] = vms.map(\.resource.spec) + replicated.map(\.spec.current.machine)
        let mounted: [String] =
            isVolume
            ? [item.name] : specs.flatMap(\.declaredVolumes).map(\.volume) + replicated.flatMap(\.status.volumes)
        let joined: [NetworkID?] = specs.flatMap(\.networks).map(\.networkID)
        add(vms, to: &machines, name: \.resource.metadata.name)
        add(replicated, to: &services, name: \.metadata.name)
        add(older.volumes.filter { mounted.contains($0.resource.metadata.name) }, to: &volumes) {
            $0.resource.metadata.name
        }
        add(older.networks.filter { joined.contains($0.metadata.id) }, to: &networks, name: \.metadata.name)
        add(older.images.filter { specs.map(\.imageID).contains($0.resource.metadata.id) }, to: &images) {
            "\($0.resource.metadata.id)"
        }
        let booted: [KernelID?] = specs.map { $0.nextKernel?.id ?? $0.kernelID }
        add(older.kernels.filter { booted.contains($0.resource.metadata.id) }, to: &kernels) {
            "\($0.resource.metadata.id)"
        }
        add(older.secrets.filter { specs.flatMap(\.secretNames).contains($0.name) }, to: &secrets, name: \.name)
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
