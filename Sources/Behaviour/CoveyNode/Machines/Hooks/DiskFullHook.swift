internal import CoveyModel
internal import CoveyRepositories
internal import CoveyVMM

/// Reports a full host disk on a running VM, and keeps a VM that it has paused from resuming until there is space.
final class DiskFullHook: MessageHook, PlanHook, ReconcileHook, RunObserver {
    private let vm: MachineContext
    private let disk: DiskMonitor
    /// When the VMM last paused the guest for a write.
    private var stalledAt: Duration?

    init(_ vm: MachineContext, disk: DiskMonitor) {
        self.vm = vm
        self.disk = disk
    }

    /// An adopted VM is resumed, and so stalls again.
    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        if case .attached = milestone { stalledAt = nil }
    }

    func handle(_ message: any WorkerMessage) {
        if message as? VMMEvent == .diskFull { stalledAt = vm.clock.uptime() }
    }

    /// The delay lets the monitor notice, and paces the retries if the full file system is one that it does not watch.
    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        guard action == .resume, let stalledAt else { return action }
        let retry = stalledAt + DiskMonitor.interval * 2
        guard vm.clock.uptime() < retry else { return disk.isFull ? .nothing : action }
        vm.alarms.wake(by: retry)
        return .nothing
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        if let stalled = stalledAt, vm.run?.state.isPaused != true {
            // The VMM repeats the write when it resumes, so the stall is over only if no other follows.
            let end = stalled + DiskMonitor.interval * 3
            if vm.run == nil || vm.clock.uptime() >= end { stalledAt = nil } else { vm.alarms.wake(by: end) }
        }
        var conditions = machine.status.conditions
        let (state, now) = (state, vm.clock.now())
        state.apply(to: &conditions, at: now)
        guard conditions != machine.status.conditions else { return }
        try await vm.store.updateStatus { state.apply(to: &$0.conditions, at: now) }
    }

    private var state: State {
        guard let run = vm.run else { return .clear(isReady: false) }
        if stalledAt != nil { return .stalled }
        return disk.isFull ? .full(isReady: run.state.isReady) : .clear(isReady: run.state.isReady)
    }

    private enum State: Sendable {
        case stalled
        case full(isReady: Bool)
        case clear(isReady: Bool)

        func apply(to conditions: inout [Condition], at now: Timestamp) {
            func set(_ type: ConditionType, _ state: Condition.State, _ reason: String, _ message: String) {
                guard !conditions.contains(where: { $0.type == type && $0.reason == reason }) else { return }
                conditions.set(Condition(type: type, state: state, reason: reason, message: message, since: now))
            }
            switch self {
            case .stalled:
                let message = "the host's disk is full; the VM is paused, and resumes when there is space"
                set(.diskFull, .yes, "WritesWaiting", message)
                set(.ready, .no, ConditionType.diskFull.rawValue, message)
            case .full(let isReady), .clear(let isReady):
                if conditions.contains(where: { $0.type == .ready && $0.reason == ConditionType.diskFull.rawValue }) {
                    if isReady {
                        set(.ready, .yes, "Started", "the VM is ready")
                    } else {
                        set(.ready, .no, "Starting", "not ready yet")
                    }
                }
                guard case .full = self else { return conditions.clear(.diskFull) }
                set(.diskFull, .yes, "NoSpace", "the host's disk is full; writes and output may have to wait")
            }
        }
    }
}
