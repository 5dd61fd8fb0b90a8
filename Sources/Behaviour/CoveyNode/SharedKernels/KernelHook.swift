internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

/// Prepares a run for the VMs that may join it, and shows with whom it shares its kernel.
struct KernelHook: PrestartHook, GuestConfigurationHook, ReconcileHook {
    let vm: MachineContext
    let machines: NodeMachines

    func prestart(_ launch: inout Launch) async throws {
        let seat = launch.seat
        let hasMounts = !launch.machine.spec.declaredVolumes.isEmpty || !launch.machine.spec.shares.isEmpty
        launch.plan.expectsMembers = launch.plan.acceptsMembers && (seat.hasGroup || hasMounts)
        // The guest's cgroups have the exact limits.
        if let limit = launch.plan.cpuLimit, launch.plan.room.bytes > 0, seat.hasGroup || hasMounts {
            launch.plan.cpuLimit = max(limit, Double(launch.plan.cpus))
        }
        if let warning = seat.warning {
            try await vm.setCondition(.separateLocks, .yes, reason: "TwoKernels", warning)
        }
    }

    func configure(
        _ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities
    ) async throws {
        guard machine.spec.kernelSharing != nil, let run = vm.run, run.member == nil else { return }
        let hasRoom = try await RunRecord.read(of: vm.id, on: vm.node)?.room != nil
        // An older daemon may have launched it.
        if !hasRoom, try await RunMounts.read(vm.id, run.generation, on: vm.node)?.hasGroup != true { return }
        configuration.hidesOtherProcesses = true
        configuration.limits = GuestMember(named: GuestMember.first, machine.spec)
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard let kernel = vm.run?.member?.kernel else {
            return try await vm.clearCondition(.sharedKernel, current: machine)
        }
        var names: [String] = []
        for id in kernel.record.members.map(\.machine) where id != vm.id {
            if let other = try await ifFound({ [machines] in try await machines.get(id) }) {
                names.append(other.metadata.name)
            }
        }
        var message =
            names.isEmpty
            ? "it is alone in a VM that was set up for sharing"
            : "it shares its VM with \(names.sorted().joined(separator: ", "))"
        if let leftover = kernel.record.leftover {
            message += "; stopped containers have left \(leftover) in a tmpfs volume or /dev/shm"
        }
        try await vm.setCondition(.sharedKernel, .yes, reason: kernel.id, message, current: machine)
    }
}
