internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Gives each copy of a fork its own copy of the source's writable volumes.
///
/// They are copied while the source is paused, so they match its memory. Labels tie them to their VMs until those exist.
struct ForkVolumes: Sendable {
    fileprivate static let forkLabel = "covey.fork"
    private static let vmLabel = "covey.fork.vm"
    private static let pathLabel = "covey.fork.path"
    private static let limit = Duration.seconds(600)

    let vm: MachineContext
    let paused: PausedSources

    /// Copies the volumes of a paused VM whose VMM has flushed its disks.
    func copy(_ mounts: [VolumeMount], of source: VirtualMachine, for request: ForkRequest) async throws {
        guard source.spec.forksVolumes, request.stackCopy == nil else { return }
        // The guest has run since an interrupted capture made its copies.
        try await vm.store.discardVolumes(of: request.template)
        try await withWorkDeadline(Self.limit, "copying the VM's volumes") {
            for mount in mounts where !mount.readOnly {
                for name in request.names { try await copy(mount, for: name, request.template) }
            }
        }
    }

    /// The mounts of each copy, by its name.
    static func mounts(in volumes: [Volume]) -> [String: [VolumeMount]] {
        var mounts: [String: [VolumeMount]] = [:]
        for metadata in volumes.map(\.metadata) {
            guard let name = metadata.labels[vmLabel], let path = metadata.labels[pathLabel] else { continue }
            var mount = VolumeMount(volume: metadata.name, volumeID: metadata.id, path: path)
            mount.anonymous = true
            mounts[name, default: []].append(mount)
        }
        return mounts
    }

    private func copy(_ mount: VolumeMount, for machine: String, _ template: TemplateID) async throws {
        guard let id = mount.volumeID else { return }
        let original = try await vm.store.volumes.get(id)
        let suffix = String(UInt64.random(in: .min ... .max), radix: 36)
        let name = "\(machine.prefix(63))-\(suffix)"
        paused.set(true, forCopy: name)
        defer { paused.set(false, forCopy: name) }
        let labels = [
            Volume.anonymousLabel: "", Self.forkLabel: "\(template)", Self.vmLabel: machine, Self.pathLabel: mount.path,
        ]
        let operation = try await vm.store.volumes.create(
            Tenant(original.metadata.tenant), name: name, labels: labels,
            spec: VolumeSpec(size: original.spec.size, format: original.spec.format, source: id), node: vm.node.id,
            requestID: "fork-\(template)-\(suffix)"
        ).operation
        for try await _ in vm.store.operations.watch(operation.metadata) {
            let status = try await vm.store.operations.get(operation.metadata.id).status
            if status.state == .succeeded { return }
            if status.state.isFinal {
                throw status.error ?? CoveyError(.cancelled, "the copy of volume \(mount.volume) was cancelled")
            }
        }
        throw CancellationError()
    }
}

extension MachineWriter {
    /// The volumes that were copied for a fork of this VM.
    func volumes(of template: TemplateID) async throws -> [Volume] {
        let source = try await current()
        guard source.spec.forksVolumes else { return [] }
        return try await volumes.list(Tenant(source.metadata.tenant)).items.filter {
            $0.metadata.labels[ForkVolumes.forkLabel] == "\(template)" && !$0.spec.deleting
        }
    }

    /// Deletes those of them that no copy has.
    func discardVolumes(of template: TemplateID) async throws {
        for volume in try await volumes(of: template) where volume.spec.attachments.isEmpty {
            try await discard(volume: volume.metadata.id)
        }
    }
}

extension RunRecord {
    /// Puts a copy's volumes in the places of the source's writable ones, or of all if it was forked with its stack.
    mutating func replaceVolumes(withThoseOf copy: VirtualMachine) throws(CoveyError) {
        let hasAll = copy.spec.origin?.peers != nil
        for (index, mount) in spec.volumes.enumerated() where hasAll || !mount.readOnly {
            guard let own = copy.spec.volumes.first(where: { $0.path == mount.path && (hasAll || $0.anonymous) }),
                let new = own.volumeID, let old = mount.volumeID
            else {
                throw CoveyError(
                    .conflict, "vm \(copy.metadata.name) has no copy of volume \(mount.volume)",
                    remedy: "delete it, and create it again")
            }
            spec.volumes[index] = own
            volumes = volumes?.map { $0 == old ? new : $0 }
            if let slot = shape?.slots?.firstIndex(of: "\(old)") { shape?.setSlot(slot, to: new) }
        }
    }
}
