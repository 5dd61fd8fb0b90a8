internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyVMM

/// Attaches the scratch disk and the volumes to a run.
struct DisksHook: PrestartHook, GuestConfigurationHook {
    let vm: MachineContext
    let volumes: VolumeDisks

    func prestart(_ launch: inout Launch) async throws {
        let machine = launch.machine
        guard !machine.spec.hasUnclaimed else {
            throw CoveyError(
                .conflict, "vm \(machine.metadata.name) has left a port or volume to another VM",
                remedy: "claim it back: covey vm start \(machine.metadata.name)")
        }
        if let scratch = try await volumes.scratchDisk(of: machine) { launch.plan.disks.append(scratch) }
        // Disks in hot-plug slots come last, so that unplugging one renumbers no other.
        let mounts = machine.spec.volumes.filter { !$0.leaving }
        let isPlugged = { (mount: VolumeMount) in mount.volumeID.flatMap(machine.status.slot) != nil }
        for mount in mounts.filter({ !isPlugged($0) }) + mounts.filter(isPlugged) {
            let volume = try await volumes.volume(mount)
            if volumes.isBusy(volume, for: mount) {
                throw CoveyError(
                    .conflict, "volume \(mount.volume) is being copied", remedy: "start the VM again",
                    resource: ResourceReference("volume", mount.volume), retryable: true)
            }
            let disk = try await volumes.disk(
                of: volume, launch.seat.opening(mount), slot: machine.status.slot(of: volume.metadata.id),
                isMirrored: launch.plan.awaitsMigration)
            launch.plan.disks.append(disk)
        }
        try vm.faults.reach("start.volumes")
    }

    func configure(
        _ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities
    ) async throws {
        let mounts = try await volumes.guestMounts(of: machine, attached: machine.status.volumes)
        guard mounts.isEmpty || abilities.contains(.mounts) else { throw CoveyError.agentTooOld(to: "mount volumes") }
        configuration.mounts += mounts
    }
}
