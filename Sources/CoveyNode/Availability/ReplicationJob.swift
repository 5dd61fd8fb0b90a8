internal import CoveyModel
internal import CoveyStorage
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// Keeps the image and kernel of a running HA VM on a second node, and with `--replicate` its disks too.
///
/// The first round of a run or of a daemon sends the whole disks, as does one after a failure; the others send changes.
final class ReplicationJob: MachineJob, RunObserver, PlanHook, ReconcileHook {
    struct Round: Hashable, Sendable {
        let id: String
        /// When its node was last checked by the scheduler, on the monotonic clock.
        let checkedAt: Duration
        let replica: ReplicaStatus
    }

    /// Whether the VMM runs a backup job, during which it cannot save its memory.
    private final class Capturing: Sendable { let isActive = Atomic(false) }

    private static let (retry, recheck) = (Duration.seconds(10), Duration.seconds(60))

    let vm: MachineContext
    let task = JobTask()
    private let peers: any MachinePeers
    private let source: CopySource
    private var capturing = Capturing()
    private var isBusy = false
    private var mayHaveOldCapture = false
    private var last: Round?
    private var due = Duration.zero

    init(_ vm: MachineContext, peers: any MachinePeers, source: CopySource) {
        self.vm = vm
        self.peers = peers
        self.source = source
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        guard case .attached = milestone else { return }
        (capturing, isBusy, mayHaveOldCapture, last, due) = (Capturing(), false, true, nil, .zero)
    }

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        (action == .suspend || action == .fork) && mayCapture(machine) ? .nothing : action
    }

    /// Whether the VMM may run a backup job. The worker is woken when that has ended.
    func mayCapture(_ machine: VirtualMachine) -> Bool {
        machine.spec.replicationInterval != nil && (mayHaveOldCapture || capturing.isActive.load(ordering: .acquiring))
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard machine.spec.isHighlyAvailable, let run = vm.run, !isBusy else { return }
        let interval = machine.spec.replicationInterval
        if mayHaveOldCapture, interval != nil {
            mayHaveOldCapture = false
            vm.post(Reconcile())
            try await (run.vmm as? any BackupVMM)?.abortCapture()
        }
        guard run.state.isServing, !run.state.isGoingDown, !run.state.isSaving, !machine.status.isKept,
            !machine.spec.endsSuspended, machine.pendingFork == nil, machine.pendingMigration == nil
        else { return }
        let now = vm.clock.uptime()
        guard now >= due else { return vm.alarms.wake(by: due) }
        (isBusy, due) = (true, now + (interval ?? Self.recheck * 10))
        capturing.isActive.store(interval != nil, ordering: .releasing)
        launch(in: run) { [vm, peers, source, last, capturing] () async throws -> Round? in
            defer { capturing.isActive.store(false, ordering: .releasing) }
            var (target, checkedAt) = (last?.replica.node ?? vm.node.id, last?.checkedAt ?? now)
            if last == nil || now - checkedAt > Self.recheck {
                target = try await peers.choose(for: machine, preferring: machine.status.replica?.node)
                try await source.prepare(target, restoring: nil)
                try await vm.store.updateStatus { [target] in $0.standby = target }
                checkedAt = now
            }
            guard interval != nil else { return nil }
            guard let vmm = run.vmm as? any BackupVMM else {
                throw CoveyError(.unsupported, "the \(run.vmm.handle.driver.rawValue) driver cannot replicate disks")
            }
            let volumes = machine.spec.volumes.filter { !$0.leaving }.compactMap(\.volumeID)
                .filter(machine.status.volumes.contains)
            let base = last.flatMap { $0.replica.node == target && $0.replica.volumes == volumes ? $0.id : nil }
            let (id, takenAt) = (String(UInt64.random(in: .min ... .max), radix: 16), vm.clock.now())
            let bytes = try await source.replicate(machine, volumes, from: vmm, as: id, since: base, to: target) {
                capturing.isActive.store(false, ordering: .releasing)
                vm.post(Reconcile())
            }
            let replica = ReplicaStatus(node: target, takenAt: takenAt, volumes: volumes, transferred: bytes)
            return Round(id: id, checkedAt: checkedAt, replica: replica)
        }
    }

    func finish(_ result: Result<Round?, CoveyError>) async throws {
        isBusy = false
        switch result {
        case .success(let round):
            last = round
            guard let round else { return }
            let condition = Condition(
                type: Condition.replicated, state: .yes, reason: "Current", message: "its disks are being replicated",
                since: vm.clock.now())
            try await vm.store.updateStatus { status in
                status.replica = round.replica
                status.conditions.set(condition)
            }
        case .failure(let error):
            let isReplicated = try await vm.store.load().spec.replicationInterval != nil
            (last, due) = (nil, vm.clock.uptime() + (isReplicated ? Self.retry : Self.recheck))
            vm.logger.warning("cannot prepare another node for a failover", metadata: ["error": "\(error)"])
            guard isReplicated else { return }
            try await vm.setCondition(
                Condition.replicated, .no, reason: error.code.rawValue,
                "its replica cannot be updated: \(error.message)")
        }
    }
}
