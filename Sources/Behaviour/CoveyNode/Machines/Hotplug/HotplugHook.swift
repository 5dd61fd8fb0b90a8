internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

/// Applies disk and volume changes to a running VM, one at a time, and reports the changes that need a restart.
///
/// The intent is stored first: a volume's slot before it is plugged, its `leaving` mark until it is unplugged. Every
/// step can be repeated, so a new daemon continues from there.
final class HotplugHook: RunObserver, MessageHook, ReconcileHook {
    private struct State {
        var isBusy = false
        /// The last disk size and limit that were attempted.
        var attemptedShape: MachineShape?
        var failedVolumes: Set<VolumeID> = []
        /// Why a change was not applied, by field.
        var problems: [String: String] = [:]
    }

    private static let condition = ConditionType.restartNeeded

    private let vm: MachineContext
    private let volumes: VolumeDisks
    private let resizer: DiskResizer
    private var state = State()

    init(_ vm: MachineContext, volumes: VolumeDisks, resizer: DiskResizer) {
        self.vm = vm
        self.volumes = volumes
        self.resizer = resizer
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        if case .attached = milestone { state = State() }
    }

    func handle(_ message: any WorkerMessage) async throws {
        if let change = message as? DiskChange { try await record(change) }
        if let change = message as? VolumeChange, let run = vm.run { try await record(change, run.generation) }
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        let status = machine.status
        for mount in machine.spec.volumes where mount.leaving {
            guard let volume = mount.volumeID, !status.mayUse(volume) else { continue }
            try await vm.store.volumes.finishLeaving(volume, vm.id, unpluggedFrom: nil)
        }
        guard let run = vm.run, !run.state.isGoingDown, vm.node.leases.allows(.hotplug, on: .root(vm.id)),
            let shape = status.shape,
            status.phase == .running || status.phase == .paused,
            status.condition(Self.condition) != nil || machine.spec.volumes.contains(where: \.leaving)
                || status.observedGeneration < machine.metadata.generation || !machine.awaitingRestart.isEmpty
        else { return }
        // Changes that need the guest wait for its agent; the worker runs again when that is ready or overdue.
        let awaitsAgent = run.servingSession == nil && run.state.setupError == nil && run.age < vm.settings.readyLimit
        if let vmm = run.vmm as? any DiskChangingVMM, !run.state.isPaused {
            if awaitsAgent, run.state.cpusStartedAt != nil, machine.awaitingRestart.contains("disk") { return }
            changeDisks(machine, from: shape, vmm, run)
        }
        if machine.spec.volumes.contains(where: { $0.leaving || $0.volumeID.map(status.volumes.contains) == false }) {
            if awaitsAgent, shape.slots != nil { return }
            try await changeVolumes(machine, run)
        }
        if !state.isBusy { try await storePendingChanges(machine) }
    }

    private func storePendingChanges(_ machine: VirtualMachine) async throws {
        try await vm.store.updateStatus { [now = vm.clock.now(), problems = state.problems] status in
            var current = machine
            current.status = status
            status.observedGeneration = max(status.observedGeneration, machine.metadata.generation)
            let fields = current.awaitingRestart
            guard !fields.isEmpty else { return status.conditions.clear(HotplugHook.condition) }
            let reasons = fields.compactMap { problems[$0] }.map { " (\($0))" }.joined()
            status.conditions.set(
                Condition(
                    type: HotplugHook.condition, state: .yes, reason: "SpecChanged",
                    message: "\(fields.joined(separator: ", ")) will change at the next start\(reasons): "
                        + "covey vm restart \(machine.metadata.name)", since: now))
        }
    }

    private func begin<Change: WorkerMessage>(in run: ActiveRun, _ change: @escaping @Sendable () async -> Change) {
        state.isBusy = true
        run.spawn { run.post(await change()) }
    }

    // MARK: Size and limits

    private func changeDisks(
        _ machine: VirtualMachine, from shape: MachineShape, _ vmm: any DiskChangingVMM, _ run: ActiveRun
    ) {
        let desired = MachineShape(machine.spec)
        let grows = shape.disk != desired.disk
        guard !state.isBusy, desired != state.attemptedShape, grows || shape.diskLimit != desired.diskLimit else {
            return
        }
        // Without the agent, only a boot can grow the file system.
        let session = run.servingSession
        if grows && session == nil { return }
        state.attemptedShape = desired
        begin(in: run) { [resizer] in await resizer.change(machine, from: shape, to: desired, vmm, session) }
    }

    private func record(_ change: DiskChange) async throws {
        state.isBusy = false
        state.problems = change.problems.merging(state.problems.filter { $0.key.hasPrefix("volumes.") }) { $1 }
        guard change.disk != nil || change.limit != nil else { return }
        try await vm.store.updateStatus { status in
            if let disk = change.disk { status.shape?.disk = disk }
            if let limit = change.limit { status.shape?.diskLimit = limit }
        }
    }

    // MARK: Volumes

    private func changeVolumes(_ machine: VirtualMachine, _ run: ActiveRun) async throws {
        guard !state.isBusy, !run.state.isPaused, machine.status.phase == .running else { return }
        for mount in machine.spec.volumes where mount.leaving {
            guard let id = mount.volumeID, let slot = machine.status.slot(of: id) else { continue }
            return try await unplug(mount, id, from: slot, run)
        }
        for mount in machine.spec.volumes where !mount.leaving {
            guard let id = mount.volumeID, !machine.status.volumes.contains(id), !state.failedVolumes.contains(id)
            else { continue }
            if try await plug(mount, id, machine, run) { return }
        }
    }

    /// Returns whether the attempt has begun.
    private func plug(
        _ mount: VolumeMount, _ id: VolumeID, _ machine: VirtualMachine, _ run: ActiveRun
    ) async throws -> Bool {
        func skip(_ reason: String) -> Bool {
            state.problems["volumes.\(mount.volume)"] = reason
            return false
        }
        guard let slots = machine.status.shape?.slots, run.vmm is any PluggingVMM else {
            return skip("the VM was started without hot-plug slots")
        }
        guard let slot = machine.status.slot(of: id) ?? machine.status.shape?.freeSlots.first else {
            return skip("all \(slots.count) hot-plug slots are in use")
        }
        guard let plugger = VolumePlugger(vm, run) else { return skip("the guest agent cannot mount disks now") }
        let volume = try await volumes.volume(mount)
        // A copy of the volume has either taken its lease already, or will see that this VM runs.
        if volumes.isBusy(volume, for: mount) {
            vm.alarms.wake(after: .seconds(1))
            return false
        }
        guard try await vm.store.volumes.beginPlugging(id, vm.id, into: slot, of: run.generation) else { return false }
        try vm.faults.reach("plug.intent")
        let disk: DiskPlan
        do { disk = try await volumes.disk(of: volume, mount, slot: slot) } catch {
            let result = VolumeChange.Result.plugFailed(CoveyError.wrapping(error).message, isSlotFree: true)
            run.post(VolumeChange(volume: id, name: mount.volume, slot: slot, result: result))
            return true
        }
        let limit: TrafficLimit? = machine.status.shape?.diskLimit
        begin(in: run) {
            let result = await plugger.plug(disk, into: slot, at: GuestMount(mount, of: volume), limit: limit)
            return VolumeChange(volume: id, name: mount.volume, slot: slot, result: result)
        }
        return true
    }

    private func unplug(_ mount: VolumeMount, _ id: VolumeID, from slot: Int, _ run: ActiveRun) async throws {
        guard let plugger = VolumePlugger(vm, run) else {
            return try await cancelDetach(id, mount.volume, "the guest agent cannot unmount it now")
        }
        let volume = try await volumes.volume(mount)
        begin(in: run) {
            let result = await plugger.unplug(GuestMount(mount, of: volume), from: slot)
            return VolumeChange(volume: id, name: mount.volume, slot: slot, result: result)
        }
    }

    private func record(_ change: VolumeChange, _ generation: Int64) async throws {
        state.isBusy = false
        let (volume, slot) = (change.volume, change.slot)
        switch change.result {
        case .fault(let fault): throw fault
        case .plugged:
            state.problems["volumes.\(change.name)"] = nil
            try await vm.store.updateStatus { status in
                guard status.runGeneration == generation, !status.volumes.contains(volume) else { return }
                status.volumes.append(volume)
            }
            try vm.faults.reach("plug.recorded")
        case .plugFailed(let reason, let isSlotFree):
            state.failedVolumes.insert(volume)
            state.problems["volumes.\(change.name)"] = reason
            guard isSlotFree else { return }
            try await vm.store.updateStatus { status in
                guard status.runGeneration == generation, status.slot(of: volume) == slot else { return }
                status.shape?.setSlot(slot, to: nil)
            }
        case .unplugged:
            try await vm.store.volumes.finishLeaving(volume, vm.id, unpluggedFrom: generation)
            try vm.faults.reach("unplug.recorded")
        case .unplugFailed(let reason): try await cancelDetach(volume, change.name, reason)
        }
    }

    /// The condition is stored first, so that a client that waits for the detach finds the reason.
    private func cancelDetach(_ volume: VolumeID, _ name: String, _ reason: String) async throws {
        try await vm.setCondition(
            .volumeKept, .yes, reason: "NotUnplugged", "volume \(name) stays attached: \(reason)")
        try await vm.store.updateSpec { spec in
            for index in spec.volumes.indices where spec.volumes[index].volumeID == volume {
                spec.volumes[index].leaving = false
            }
        }
    }
}
