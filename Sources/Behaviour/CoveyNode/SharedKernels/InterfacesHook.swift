internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

/// Applies a change of a running VM's networks, by plugging interfaces as for the members of a shared kernel.
final class InterfacesHook: RunObserver, ReconcileHook {
    private static let condition = ConditionType.interfaces

    private let vm: MachineContext
    private let kernels: SharedKernels
    private let networks: NetworkController
    /// What the guest has; nil until that has been looked up.
    private var applied: [MACAddress]?

    init(_ vm: MachineContext, kernels: SharedKernels, networks: NetworkController) {
        self.vm = vm
        self.kernels = kernels
        self.networks = networks
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        if case .attached = milestone { applied = nil }
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard machine.spec.kernelSharing != nil, let run = vm.run else {
            return try await vm.clearCondition(Self.condition, current: machine)
        }
        guard let session = run.servingSession, !run.state.isPaused, !run.state.isGoingDown else { return }
        if applied == nil {
            // An adopted run repeats its last change, which may have been interrupted.
            let record = try await vm.pool.run { [vm] in try RunRecord.read(vm.layout.runRecord(vm.id)) }
            applied = record?.spec.networks.compactMap(\.mac)
        }
        let wanted = machine.spec.networks.compactMap(\.mac)
        let plugged = run.member.map { $0.kernel.record.interfaces(of: $0.member.name) }
        guard wanted != applied || wanted != plugged ?? wanted else { return }
        do {
            try await apply(wanted, of: machine, run, session)
            applied = wanted
            try await vm.clearCondition(Self.condition, current: machine)
        } catch let error where !error.stopsWorker {
            vm.alarms.wake(after: .seconds(5))
            let message = "its networks are not changed yet: \(CoveyError.wrapping(error).message)"
            try await vm.setCondition(Self.condition, .no, reason: "NotPlugged", message, current: machine)
        }
    }

    private func apply(
        _ wanted: [MACAddress], of machine: VirtualMachine, _ run: ActiveRun, _ session: any GuestSession
    )
        async throws
    {
        guard let kernel = try await kernels.reserve(kernelOf: vm.id) else {
            throw CoveyError(.unavailable, "the VM is busy")
        }
        try await UndoList.undoingOnFailure { [vm, networks] undo in
            undo.add { await kernel.release() }
            guard let member = run.member?.member else { return }
            try await kernel.setInterfaces(wanted, of: member) {
                if wanted.isEmpty { await networks.release(vm.id) }
                let user = vm.node.instance.user(slot: try await vm.store.uidSlot())
                return try await networks.attach(machine, for: user, isApart: false)
            }
        }
        await kernel.release()
        let network = try await networks.guestNetwork(of: machine, session.hello.abilities)
        try await session.setNetwork(network ?? GuestNetwork(), hostname: nil)
    }
}
