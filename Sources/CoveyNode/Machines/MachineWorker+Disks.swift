internal import CoveyGuestProtocol
internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveyVMM

/// The disks of a machine beside its root: volumes and scratch.
extension MachineWorker {
    /// How a guest knows a volume: 20 bytes at most, the same in every machine.
    static func serial(_ id: VolumeID) -> String { "covey-vol-\(id.tail(10))" }

    /// Whether all volumes can be used; where not, a letter comes when that has changed.
    /// Errors: ``ErrorCode/notFound``, ``ErrorCode/conflict`` for one that never will be.
    func volumesReady(_ machine: VirtualMachine) async throws -> Bool {
        for mount in machine.spec.volumes where !mount.leaving {
            let volume = try await volume(mount)
            switch volume.status.state {
            case .ready:
                guard host.volumeGate.isBusy(volume.metadata.id, readOnly: mount.readOnly) else { continue }
                wake(after: .seconds(1))
                return false
            case .pending, .building: return false
            case .failed, .deleting:
                throw CoveyError(
                    .conflict, "volume \(mount.volume) is \(volume.status.state.rawValue)",
                    resource: ResourceReference("volume", mount.volume))
            }
        }
        return true
    }

    /// The disks of a run that has begun: from then on nobody else gets them.
    func furtherDisks(_ machine: VirtualMachine) async throws -> [DiskPlan] {
        var disks: [DiskPlan] = []
        if let scratch = try await scratchDisk(machine) { disks.append(scratch) }
        // Those in places to be unplugged from come last: who takes them away changes no other disk's number.
        let mounts = machine.spec.volumes.filter { !$0.leaving }
        let isPlugged = { (mount: VolumeMount) in mount.volumeID.flatMap(machine.status.slot) != nil }
        for mount in mounts.filter({ !isPlugged($0) }) + mounts.filter(isPlugged) {
            let volume = try await volume(mount)
            let id = volume.metadata.id
            if host.volumeGate.isBusy(id, readOnly: mount.readOnly) {
                throw CoveyError(
                    .conflict, "volume \(mount.volume) is being copied", remedy: "start the machine again",
                    resource: ResourceReference("volume", mount.volume), retryable: true)
            }
            disks.append(try await disk(of: volume, mount, slot: machine.status.slot(of: id)))
        }
        return disks
    }

    /// The scratch disk, created on first use; nil if the VM has none.
    func scratchDisk(_ machine: VirtualMachine) async throws -> DiskPlan? {
        guard let scratch = machine.spec.scratch else { return nil }
        let path = host.layout.scratch(id)
        try await host.volumes.makeScratch(at: path, size: scratch.size)
        return DiskPlan(path: path, format: .raw, readOnly: false, serial: GuestMount.scratchSerial)
    }

    /// A volume as a disk of a VMM. Errors: ``ErrorCode/conflict`` for one that has to be repaired first.
    func disk(of volume: Volume, _ mount: VolumeMount, slot: Int?) async throws -> DiskPlan {
        let stored = try await host.volumes.volume(volume.metadata.id)
        if mount.readOnly && volume.spec.format == .ext4 && stored.needsRecovery {
            throw CoveyError(
                .conflict,
                "volume \(mount.volume) was not unmounted in order, and cannot be read before somebody who may "
                    + "write to it has repaired it",
                remedy: "attach it to a machine without :ro, start and stop that once",
                resource: ResourceReference("volume", mount.volume))
        }
        return DiskPlan(
            path: stored.path, format: .raw, readOnly: mount.readOnly, serial: MachineWorker.serial(volume.metadata.id),
            slot: slot)
    }

    /// Where a guest is to see a volume.
    func guestMount(_ mount: VolumeMount, of volume: Volume) -> GuestMount {
        let content: GuestMount.Content =
            switch volume.spec.format {
            case .ext4: .ext4
            case .raw: .raw
            }
        return GuestMount(
            serial: MachineWorker.serial(volume.metadata.id), path: mount.path, content: content,
            readOnly: mount.readOnly)
    }

    /// Where the guest is to see the disks that its run began with.
    func guestMounts(_ machine: VirtualMachine, _ abilities: GuestAbilities) async throws -> [GuestMount] {
        var mounts: [GuestMount] = []
        if let scratch = machine.spec.scratch {
            mounts.append(
                GuestMount(
                    serial: GuestMount.scratchSerial, path: scratch.path, content: .ext4, readOnly: false))
        }
        for mount in machine.spec.volumes {
            guard let id = mount.volumeID, machine.status.volumes.contains(id) else { continue }
            mounts.append(guestMount(mount, of: try await volume(mount)))
        }
        guard mounts.isEmpty || abilities.contains(.mounts) else {
            throw CoveyError(
                .unsupported, "the guest agent is too old to mount volumes", remedy: "restart the machine")
        }
        return mounts + (try shareMounts(machine, abilities))
    }

    /// A guest that answered and could not be made what it is for never will be in this run: whoever waits for it is
    /// told at once, and a machine that was just made is taken away again.
    func refused(_ error: CoveyError) async throws {
        switch error.code {
        case .invalid, .notFound, .conflict, .denied, .exhausted, .unsupported, .corrupt, .failure, .internalError:
            break
        case .unavailable, .unauthenticated, .deadline, .cancelled, .outcomeUnknown: return
        }
        run?.refused = error
        try await failCreation(error)
    }

    func volume(_ mount: VolumeMount) async throws -> Volume {
        guard let id = mount.volumeID else {
            throw CoveyError(.internalError, "volume \(mount.volume) was not resolved")
        }
        return try await host.repositories.volumes.get(id)
    }
}

extension DiskPlan {
    /// The first two disks of every guest.
    static func system(root: RootDisk, tools: String) -> [DiskPlan] {
        let format: Format =
            switch root.format {
            case .raw: .raw
            case .qcow2: .qcow2
            }
        var disk = DiskPlan(
            path: root.path, format: format, backing: root.backing, readOnly: false, serial: "covey-root",
            isDevice: root.isDevice)
        disk.between = root.between
        return [disk, DiskPlan(path: tools, format: .raw, readOnly: true, serial: "covey-tools")]
    }
}
