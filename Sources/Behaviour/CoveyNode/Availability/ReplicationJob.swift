internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Keeps the image and kernel of an HA VM on a second node, and with `--replicate` its disks too.
///
/// The first round of a run or of a daemon reads the whole disks, as does one after a failure. The others read changes.
/// A final round follows a stop, and precedes the deletion of a VM whose volumes stay.
final class ReplicationJob: MachineJob, RunObserver, PlanHook, AdmissionHook, ProgressHook, ReconcileHook {
    private enum Work: Equatable {
        case check
        case round(run: Int64)
        case finalRound(volumes: [VolumeID])
    }

    /// The time between checks of the second node, which is also the pause after a failure.
    private static let recheck = Duration.seconds(10)
    /// How long a deletion waits for the final round. After that the volumes' node replicates them.
    private static let deletionLimit = Duration.seconds(600)

    let vm: MachineContext
    let task = JobTask()
    private let replicator: Replicator
    /// Held while the VMM runs a backup job, during which it cannot save its memory.
    private var capture: DiskLeases.Lease?
    private var mayHaveOldCapture = false
    private var work: Work?
    /// Nil until a check has succeeded, and after a failure.
    private var target: NodeID?
    /// What the VMM's dirty bitmaps are relative to.
    private var base: ReplicaStatus?
    private var (checkError, roundError): (CoveyError?, CoveyError?)
    /// Why the other node would have no room. Rounds continue, so nobody takes it for their failure.
    private var shortage: CoveyError?
    /// On the monotonic clock.
    private var (checkDue, lastRound) = (Duration.zero, Duration.zero)
    /// Until when a deletion waits; nil before it has begun to.
    private var deletionDue: Duration?

    init(_ replicator: Replicator) {
        vm = replicator.vm
        self.replicator = replicator
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        guard case .attached = milestone else { return }
        capture?.release()
        mayHaveOldCapture = true
        base = nil
        checkDue = .zero
        if case .round = work { work = nil }
    }

    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        if action == .delete { return holdsDeletion(machine) ? .nothing : action }
        return (action == .suspend || action == .fork) && mayCapture(machine) ? .nothing : action
    }

    /// Whether the VMM may run a backup job of the last daemon. The worker is woken when that has ended.
    func mayCapture(_ machine: VirtualMachine) -> Bool {
        mayHaveOldCapture && machine.spec.replicationInterval != nil
    }

    /// A start does not wait for the final round.
    func admit(_ machine: VirtualMachine) async -> Bool {
        if case .finalRound = work { await abort() }
        return true
    }

    /// Ends a round whose disks are about to be used by something else, or whose run is over.
    func advance(_ machine: VirtualMachine) async -> Bool {
        switch work {
        case .round(let run):
            guard run != vm.run?.generation else { break }
            capture?.release()
            work = nil
        case .finalRound(let volumes): if !staysDown(machine) || volumes != machine.spec.volumeIDs { await abort() }
        case .check, nil: break
        }
        return false
    }

    func reconcile(_ stored: VirtualMachine) async throws {
        if vm.slot.takeNodesChanged() { checkDue = .zero }
        let machine = try await record(stored)
        if machine.spec.deleting { return await finishBeforeDeletion(machine) }
        guard machine.spec.isHighlyAvailable, work == nil else { return }
        if let run = vm.run, mayHaveOldCapture, machine.spec.replicationInterval != nil {
            mayHaveOldCapture = false
            vm.post(Reconcile())
            try await (run.vmm as? any BackupVMM)?.abortCapture()
        }
        // A replica is checked even while it cannot be updated, as between failed starts.
        let canSend = canSend(machine)
        guard canSend || machine.replica != nil && machine.pendingMigration == nil && machine.spec.hold == nil else {
            return
        }
        guard vm.clock.uptime() < checkDue else { return check(machine) }
        vm.alarms.wake(by: checkDue)
        if canSend, let target, isRoundDue(machine, to: target) { startRound(machine, to: target) }
    }

    func finish(_ result: Result<Replicator.Step, CoveyError>) {
        let wasCheck = work == .check
        // It gets one attempt.
        if case .finalRound = work, deletionDue != nil { deletionDue = .zero }
        work = nil
        switch result {
        case .success(.checked(let node, let blocker, let shortage)):
            target = node
            checkError = blocker
            self.shortage = shortage
        case .success(.sent(let replica)): (base, roundError) = (replica, nil)
        case .failure(let error):
            (target, checkDue) = (nil, vm.clock.uptime() + Self.recheck)
            if error != (wasCheck ? checkError : roundError) {
                vm.logger.warning("cannot prepare another node for a failover", metadata: ["error": "\(error)"])
            }
            if wasCheck { checkError = error } else { (base, roundError) = (nil, error) }
        }
    }

    /// Whether a VM that is being deleted has writes in its volumes that a round can still save.
    private func holdsDeletion(_ machine: VirtualMachine) -> Bool {
        machine.replica != nil && !machine.hasFinalReplica && staysDown(machine)
            && machine.spec.writableVolumes.contains { !$0.anonymous || !machine.spec.removeWhenStopped }
            && deletionDue.map { vm.clock.uptime() < $0 } != false
    }

    private func finishBeforeDeletion(_ machine: VirtualMachine) async {
        guard holdsDeletion(machine), let holder = machine.replica?.node else {
            // The planner may have asked before the wait ended.
            if deletionDue != nil { vm.alarms.wake(after: .seconds(1)) }
            return
        }
        let due = deletionDue ?? vm.clock.uptime() + Self.deletionLimit
        deletionDue = due
        vm.alarms.wake(by: due)
        if case .finalRound = work { return }
        await abort()
        work = .finalRound(volumes: machine.spec.volumeIDs)
        launch { [replicator] in try await replicator.sendFinal(machine, to: holder) }
    }

    private func canSend(_ machine: VirtualMachine) -> Bool {
        guard let run = vm.run else {
            return staysDown(machine) && machine.spec.replicationInterval != nil
                && vm.node.leases.allows(.finalRound, on: .root(vm.id))
        }
        return hasBooted(run, machine) && !run.state.isGoingDown && !run.state.isSaving && machine.allows(.replicaRound)
    }

    /// An adopted guest that is paused, or whose agent is down, does not report that it serves. Its record decides.
    private func hasBooted(_ run: ActiveRun, _ machine: VirtualMachine) -> Bool {
        if run.state.isServing { return true }
        let due = run.state.begunAt + Self.recheck
        if vm.clock.uptime() >= due { return [.running, .paused].contains(machine.status.phase) }
        vm.alarms.wake(by: due)
        return false
    }

    /// Whether it has no run, and nothing is about to use its disks.
    private func staysDown(_ machine: VirtualMachine) -> Bool {
        vm.slot.presence == .none && machine.isOver(at: vm.clock.now()) && machine.allows(.finalRound)
    }

    private func abort() async {
        await cancel()
        work = nil
    }

    private func check(_ machine: VirtualMachine) {
        work = .check
        checkDue = vm.clock.uptime() + Self.recheck * (machine.spec.replicationInterval == nil ? 6 : 1)
        launch { [replicator] in try await replicator.check(machine) }
    }

    private func isRoundDue(_ machine: VirtualMachine, to target: NodeID) -> Bool {
        if machine.status.standby != target || roundError != nil { return true }
        guard let interval = machine.spec.replicationInterval else { return false }
        guard let replica = machine.replica, replica.node == target else { return true }
        guard vm.run != nil else { return !machine.hasFinalReplica }
        guard replica == base, replica.volumes == machine.replicableVolumes else { return true }
        vm.alarms.wake(by: lastRound + interval)
        return vm.clock.uptime() >= lastRound + interval
    }

    private func startRound(_ machine: VirtualMachine, to target: NodeID) {
        guard let run = vm.run else {
            work = .finalRound(volumes: machine.spec.volumeIDs)
            return launch { [replicator] in
                try await replicator.prepare(target, for: machine)
                return try await replicator.sendFinal(machine, to: target)
            }
        }
        // Copying the image may take long, and gets a round of its own, which holds up no snapshot or migration.
        let replicates = machine.spec.replicationInterval != nil && machine.status.standby == target
        if replicates {
            guard let lease = try? vm.node.leases.acquire([.root(vm.id)], for: .replicaRound) else { return }
            capture = lease
        }
        work = .round(run: run.generation)
        lastRound = vm.clock.uptime()
        launch(in: run) { [replicator, capture, last = base == machine.replica ? base : nil] in
            defer { capture?.release() }
            try await replicator.prepare(target, for: machine)
            guard replicates else { return .sent(nil) }
            return try await replicator.send(machine, from: run.vmm, to: target, after: last) { capture?.release() }
        }
    }

    /// Brings the replica's record and the conditions in line with the VM. Returns the VM after that.
    private func record(_ machine: VirtualMachine) async throws -> VirtualMachine {
        // A shutdown waits for the final round unless that fails, so an earlier failure must not count.
        if machine.spec.hold != nil, vm.run != nil { (checkError, roundError, checkDue) = (nil, nil, .zero) }
        let (now, error, target) = (vm.clock.now(), checkError ?? roundError, target)
        let isClosed = vm.slot.presence == .none && (machine.isOver(at: now) || machine.spec.hold != nil)
        let shortage = shortage
        @Sendable func update(_ status: inout MachineStatus) {
            var current = machine
            current.status = status
            current.reviewReplica(isClosed: isClosed, target: target, error: error, shortage: shortage, at: now)
            status = current.status
        }
        if let limit = machine.spec.replicaAgeLimit, let lag = machine.replicaLag(at: now), vm.run != nil, lag <= limit
        {
            vm.alarms.wake(by: vm.clock.uptime() + limit - lag + .seconds(1))
        }
        var status = machine.status
        update(&status)
        return status == machine.status ? machine : try await vm.store.updateStatus(update)
    }
}

extension VirtualMachine {
    /// Updates what the status says about a failover.
    ///
    /// - Parameters:
    ///   - isClosed: Whether its last run has ended, and no other follows by itself.
    ///   - target: The node that should have the replica, if that is known.
    ///   - error: Why the last check or round failed.
    ///   - shortage: Why the target would have no room after the loss of this node.
    mutating func reviewReplica(
        isClosed: Bool, target: NodeID?, error: CoveyError?, shortage: CoveyError? = nil, at now: Timestamp
    ) {
        if !spec.isHighlyAvailable { status.standby = nil }
        reviewReplicaAge(at: now)
        let replicates = spec.replicationInterval != nil
        if spec.isHighlyAvailable, !replicates, !isClosed, error != nil || status.standby == nil {
            let message = "no other node is prepared for it" + (error.map { ": \($0.message)" } ?? " yet")
            status.conditions.set(
                Condition(
                    type: .standby, state: .no, reason: error?.code.rawValue ?? "Preparing", message: message,
                    since: now))
        } else if spec.isHighlyAvailable, !replicates, !isClosed, let shortage {
            status.conditions.set(
                Condition(type: .standby, state: .no, reason: "NoRoom", message: shortage.message, since: now))
        } else {
            status.conditions.clear(.standby)
        }
        guard replicates else {
            status.replica = nil
            return status.conditions.clear(.replicated)
        }
        // A volume that has been detached may return with other data.
        let attached = spec.volumeIDs
        status.replica?.volumes.removeAll { !attached.contains($0) }
        if isClosed, replica?.afterRun != status.runGeneration { status.replica?.outdated = true }
        var (state, reason, message) = (Condition.State.no, "", "")
        if let error {
            (reason, message) = (error.code.rawValue, "its replica cannot be updated or used: \(error.message)")
        } else if let obstacle = failoverObstacle(at: now) {
            (reason, message) = (obstacle.reason, obstacle.message)
        } else if let target, target != replica?.node || target != status.standby {
            (reason, message) = ("NodeUnusable", "the node that has its replica cannot run it")
        } else if target == nil {
            // Until the first check, a new daemon knows no more than the last one.
            return
        } else if let shortage {
            reason = "NoRoom"
            message = shortage.message
        } else {
            (state, reason, message) = (.yes, "Current", "a failover would start it from its replica")
        }
        status.conditions.set(
            Condition(type: .replicated, state: state, reason: reason, message: message, since: now))
    }
}
