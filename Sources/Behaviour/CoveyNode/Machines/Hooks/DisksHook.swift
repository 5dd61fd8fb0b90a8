internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// Attaches the scratch disk and the volumes to a run.
struct DisksHook: PrestartHook, GuestConfigurationHook, PoststopHook {
    let vm: MachineContext
    let volumes: VolumeDisks
    let copies: ReaderCopies

    func prestart(_ launch: inout Launch) async throws {
        let machine = launch.machine
        guard !machine.spec.hasUnclaimed else {
            throw CoveyError(
                .conflict, "vm \(machine.metadata.name) has left a port or volume to another VM",
                remedy: "claim it back: covey vm start \(machine.metadata.name)")
        }
        if let scratch = try await volumes.scratchDisk(of: machine) { launch.plan.disks.append(scratch) }
        if !launch.seat.copiedVolumes.isEmpty { try await copyVolumes(for: launch) }
        // Disks in hot-plug slots come last, so that unplugging one renumbers no other.
        let mounts = machine.spec.volumes.filter { !$0.leaving }
        let isPlugged = { (mount: VolumeMount) in mount.volumeID.flatMap(machine.status.slot) != nil }
        for mount in mounts.filter({ !isPlugged($0) }) + mounts.filter(isPlugged) {
            let volume = try await volumes.volume(mount)
            let id = volume.metadata.id
            if launch.seat.copiedVolumes[id] != nil {
                let serial = RunMounts(launch.seat).serial(of: id, in: vm.id)
                launch.plan.disks.append(
                    DiskPlan(path: copies.path(of: id), format: .raw, readOnly: false, serial: serial))
                continue
            }
            if volumes.isBusy(volume, for: mount) {
                throw CoveyError(
                    .conflict, "volume \(mount.volume) is being copied", remedy: "start the VM again",
                    resource: ResourceReference("volume", mount.volume), retryable: true)
            }
            var disk = try await volumes.disk(
                of: volume, launch.seat.opening(mount), slot: machine.status.slot(of: id),
                isMirrored: launch.plan.awaitsMigration)
            disk.hasBarrier = disk.readOnly && disk.slot == nil && launch.plan.room.bytes > 0
            launch.plan.disks.append(disk)
        }
        try vm.faults.reach("start.volumes")
    }

    private func copyVolumes(for launch: Launch) async throws {
        launch.undo.add { [copies] in try await copies.remove() }
        let instant = try await copies.make(launch.seat.copiedVolumes)
        let names = launch.machine.spec.volumes.filter {
            $0.volumeID.map(launch.seat.copiedVolumes.keys.contains) == true
        }
        try await vm.setCondition(
            .volumeCopies, .yes, reason: "OtherVMs",
            "it reads copies of \(names.map(\.volume).joined(separator: ", ")) as of \(instant), "
                + "because it cannot join all containers that write to them")
        launch.stopwatch.lap("copies")
    }

    func poststop(_ handle: MachineHandle) async throws { try await copies.remove() }

    func configure(
        _ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities
    ) async throws {
        var opened: RunMounts?
        if let run = vm.run, machine.spec.kernelSharing != nil {
            opened = try await RunMounts.read(vm.id, run.generation, on: vm.node)
        }
        let mounts = try await volumes.guestMounts(of: machine, attached: machine.status.volumes, opened ?? RunMounts())
        guard abilities.contains(.room) || mounts.allSatisfy({ $0.subpath.isEmpty && $0.content != .memory }) else {
            throw CoveyError.agentTooOld(
                to: "mount a tmpfs volume or a subpath", remedy: "restart the containers of its VM")
        }
        guard mounts.isEmpty || abilities.contains(.mounts) else { throw CoveyError.agentTooOld(to: "mount volumes") }
        configuration.mounts += mounts
    }
}
