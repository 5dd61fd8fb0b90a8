internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveyVMM

/// Presents volumes and scratch space as VMM disks and guest mounts.
final class VolumeDisks: Sendable {
    enum Availability {
        case ready
        /// The volume controller wakes the workers when it is done.
        case building
        case busy(isMountedByCopy: Bool)
    }

    private let node: NodeContext
    private let records: Volumes
    private let library: any VolumeLibrary

    init(_ node: NodeContext, records: Volumes, library: any VolumeLibrary) {
        self.node = node
        self.records = records
        self.library = library
    }

    func volume(_ mount: VolumeMount) async throws -> Volume {
        guard let id = mount.volumeID else {
            throw CoveyError(.internalError, "volume \(mount.volume) was not resolved")
        }
        return try await records.get(id)
    }

    func isBusy(_ volume: Volume, for mount: VolumeMount) -> Bool {
        !node.leases.allows(mount.readOnly ? .idleCopy : .start, on: .volume(volume.metadata.id))
    }

    /// Whether a volume must be written to before a container can read it: to be seeded, or to have its journal replayed.
    func needsWriter(_ id: VolumeID) async throws -> Bool {
        guard let stored = try await ifFound({ [library] in try await library.volume(id) }) else { return false }
        return stored.isUnused || stored.needsRecovery
    }

    /// Whether all of a VM's volumes are usable. Errors: ``ErrorCode/notFound``, ``ErrorCode/conflict`` if one never is.
    func availability(for machine: VirtualMachine) async throws -> Availability {
        for mount in machine.spec.volumes where !mount.leaving {
            let volume = try await volume(mount)
            switch volume.status.state {
            case .ready:
                guard volume.status.node ?? node.id == node.id else {
                    let name = machine.metadata.name
                    throw CoveyError(
                        .conflict, "volume \(mount.volume) is on another node than vm \(name)",
                        remedy: "detach it: covey volume detach \(mount.volume) \(name)",
                        resource: ResourceReference("volume", mount.volume))
                }
                guard isBusy(volume, for: mount) else { continue }
                return .busy(isMountedByCopy: node.leases.isLeased(.volume(volume.metadata.id), for: .fileCopy))
            case .pending, .building: return .building
            case .failed, .deleting:
                throw CoveyError(
                    .conflict, "volume \(mount.volume) is \(volume.status.state.rawValue)",
                    resource: ResourceReference("volume", mount.volume), cause: volume.status.lastError)
            }
        }
        return .ready
    }

    /// The scratch disk, created on first use; nil if the VM has none.
    func scratchDisk(of machine: VirtualMachine) async throws -> DiskPlan? {
        guard let scratch = machine.spec.scratch else { return nil }
        let path = node.layout.scratch(machine.metadata.id)
        try await library.makeScratch(at: path, size: scratch.size)
        return DiskPlan(path: path, format: .raw, readOnly: false, serial: GuestMount.scratchSerial)
    }

    /// Gives the volume its recorded size first: a copy from a running VMM has the size at which that opened it.
    ///
    /// - Parameter isMirrored: Whether a live migration is about to fill it, which needs the size of the source.
    /// - Throws: ``ErrorCode/conflict`` for a read-only mount of a volume that needs journal recovery.
    func disk(of volume: Volume, _ mount: VolumeMount, slot: Int?, isMirrored: Bool = false) async throws -> DiskPlan {
        let stored = try await library.volume(volume.metadata.id)
        if !isMirrored, stored.size < volume.spec.size {
            let grown = try await library.grow(volume.metadata.id, to: volume.spec.size)
            try await records.updateStatus(volume.metadata.id) { $0.size = max($0.size ?? grown.size, grown.size) }
        }
        if mount.readOnly && volume.spec.format == .ext4 && stored.needsRecovery {
            throw CoveyError(
                .conflict,
                "volume \(mount.volume) was not unmounted cleanly, and cannot be mounted read-only until it is repaired",
                remedy: "attach it to a VM without :ro, then start and stop that VM",
                resource: ResourceReference("volume", mount.volume))
        }
        return DiskPlan(
            path: stored.path, format: .raw, readOnly: mount.readOnly, serial: volume.metadata.id.serial, slot: slot)
    }

    /// The mounts of the scratch disk and the attached volumes.
    func guestMounts(of machine: VirtualMachine, attached: [VolumeID], _ opened: RunMounts) async throws -> [GuestMount]
    {
        var mounts: [GuestMount] = []
        if let scratch = machine.spec.scratch {
            mounts.append(
                GuestMount(serial: GuestMount.scratchSerial, path: scratch.path, content: .ext4, readOnly: false))
        }
        for mount in machine.spec.volumes where mount.volumeID.map(attached.contains) == true {
            let volume = try await volume(mount)
            var guest = GuestMount(mount, of: volume)
            guest.serial = opened.serial(of: volume.metadata.id, in: machine.metadata.id)
            guest.seedsWhenEmpty = machine.spec.kernelSharing != nil
            guest.isDiskWritable = !mount.readOnly || opened.opensWritable(volume.metadata.id)
            if let options = volume.metadata.labels[Volume.tmpfsLabel] {
                guest.content = .memory
                guest.options = options.split(separator: ",").map(String.init)
            }
            for view in machine.spec.views(of: mount) {
                guest.path = view.path
                guest.subpath = view.subpath
                guest.readOnly = view.readOnly
                guest.skipsImage = machine.spec.runtime?.unseededPaths.contains(view.path) == true
                mounts.append(guest)
            }
        }
        return mounts
    }
}

extension VolumeID {
    /// The disk's serial number: at most 20 bytes, and the same in every VM.
    var serial: String { "covey-vol-\(tail(10))" }
}

extension GuestMount {
    init(_ mount: VolumeMount, of volume: Volume) {
        let content: Content =
            switch volume.spec.format {
            case .ext4: .ext4
            case .raw: .raw
            }
        self.init(serial: volume.metadata.id.serial, path: mount.path, content: content, readOnly: mount.readOnly)
    }
}
