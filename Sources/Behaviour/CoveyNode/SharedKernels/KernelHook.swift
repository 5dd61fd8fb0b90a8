internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

/// Prepares a run for the VMs that may join it, confines it, and shows with whom it shares its kernel.
struct KernelHook: PrestartHook, GuestConfigurationHook, ReconcileHook {
    let vm: MachineContext
    let machines: NodeMachines

    func prestart(_ launch: inout Launch) async throws {
        let seat = launch.seat
        let hasMounts = !launch.machine.spec.declaredVolumes.isEmpty || !launch.machine.spec.shares.isEmpty
        // A sidecar with a bind mount can come at any time, except to a job without a name.
        let isTransient: Bool = launch.machine.spec.kernelSharing?.isTransient == true
        launch.plan.expectsMembers = launch.plan.acceptsMembers && (seat.hasGroup || hasMounts || !isTransient)
        // The guest's cgroups have the exact limits.
        if let limit = launch.plan.cpuLimit, launch.plan.room.bytes > 0, seat.hasGroup || hasMounts {
            launch.plan.cpuLimit = max(limit, Double(launch.plan.cpus))
            launch.plan.requiresCPULimit = false
        }
        if let warning = seat.warning {
            try await vm.setCondition(.separateLocks, .yes, reason: "TwoKernels", warning)
        }
    }

    func configure(
        _ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities
    ) async throws {
        guard let run = vm.run else { return }
        let hasJoined: Bool = run.member != nil
        var hasRoom: Bool = false
        var hasGroup: Bool = hasJoined
        if machine.spec.kernelSharing != nil, !hasJoined {
            hasRoom = try await RunRecord.read(of: vm.id, on: vm.node)?.room != nil
            hasGroup = try await RunMounts.read(vm.id, run.generation, on: vm.node)?.hasGroup == true
        }
        let stated: Confinement? = machine.spec.runtime?.confinement ?? Confinement(requestedFor: machine.spec)
        if abilities.contains(.confinement) { configuration.runtime?.confinement = stated }
        let options: Confinement = stated ?? Confinement()
        let mayShare: Bool = hasGroup || machine.spec.hasJoinableMounts
        if !abilities.contains(.confinement) {
            let skipsImage: Bool = machine.spec.runtime?.unseededPaths.isEmpty == false
            // A member that asks for nothing has to be able to restart beside the others, which have all rights too.
            if options.restrictsAlone || skipsImage {
                throw CoveyError.agentTooOld(
                    to: "confine a container",
                    remedy: hasJoined
                        ? "stop the containers of the VM that it joins, and start them again"
                        : "restart the container")
            }
            // Such an agent can give only the first member a cgroup.
            if hasJoined { return }
        }
        guard hasRoom || hasGroup || options.restrictsAlone || mayShare && !options.privileged else { return }
        configuration.startsConfined = mayShare || options.appliesAlone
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

extension MachineSpec {
    /// Whether a later container can join it by naming one of its mounts. Linux could not take its capabilities away then.
    var hasJoinableMounts: Bool {
        guard kernelSharing != nil else { return false }
        return declaredVolumes.contains { !$0.anonymous } || shares.contains { !$0.isNull && !$0.isHostSetting }
    }
}
