internal import CoveyModel
internal import CoveyRepositories

/// Holds a slot of the ``StartQueue`` from the VM's admission until its guest agent responds.
final class StartQueueHook: PreplanHook, AdmissionHook, ReconcileHook {
    private let vm: MachineContext
    private let queue: StartQueue
    private var isInQueue = false
    /// Whether a start was held back in this turn.
    private var isWaiting = false

    init(_ vm: MachineContext, queue: StartQueue) {
        self.vm = vm
        self.queue = queue
    }

    deinit { if isInQueue { queue.leave(vm.id, at: vm.clock.uptime()) } }

    func preplan() { isWaiting = false }

    func admit(_ machine: VirtualMachine) async throws -> Bool {
        // The source of a fork is paused until its next run.
        if machine.status.suspended?.template != nil { return true }
        isInQueue = true
        let answer = queue.request(vm.id, of: machine.metadata.tenant, at: vm.clock.uptime()) { [vm] in
            vm.post(Reconcile())
        }
        guard case .waiting(let until) = answer else { return true }
        isWaiting = true
        vm.alarms.wake(by: until)
        if machine.status.queuedStart == nil {
            try await vm.store.recordProgress { [now = vm.clock.now()] in $0.conditions.set(.queuedStart(since: now)) }
        }
        return false
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard !isWaiting else { return }
        if let state = vm.run?.state, state.agentConnectedAt == nil, !state.isPaused { return }
        if isInQueue { queue.leave(vm.id, at: vm.clock.uptime()) }
        isInQueue = false
        guard machine.status.queuedStart != nil else { return }
        try await vm.store.recordProgress { if $0.queuedStart != nil { $0.conditions.clear(.ready) } }
    }
}
