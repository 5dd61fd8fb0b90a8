internal import CoveyModel
internal import CoveyRepositories

/// Deletes a VM when its TTL expires, and warns beforehand.
final class ExpiryHook: PreplanHook, PlanHook, ProgressHook, ReconcileHook {
    private static let condition = ConditionType.expiring
    private static let retryDelay = Duration.seconds(60)
    /// A VM that is not back by then is deleted as it is. Its disks were flushed when it was suspended.
    private static let resumeLimit: Duration = .seconds(60)

    private let vm: MachineContext
    /// Whether the deletion was refused in this turn.
    private var isRefused = false
    /// Whether the deletion waits in this turn for the VM to resume.
    private var isResuming: Bool = false
    /// The uptime until which it waits for that.
    private var resumeDeadline: Duration?

    init(_ vm: MachineContext) { self.vm = vm }

    func preplan() {
        isRefused = false
        isResuming = false
    }

    /// A VM that cannot be deleted yet is managed as if it had no TTL.
    func adjust(_ action: MachineAction, for machine: VirtualMachine) -> MachineAction {
        guard action == .expire, isRefused || isResuming else { return action }
        return MachinePlanner(backoff: vm.settings.backoff)
            .planLife(machine.spec, machine.status, presence: vm.slot.presence, now: vm.clock.now())
    }

    /// Starts a pending TTL before the operation that started the VM succeeds.
    func advance(_ machine: VirtualMachine) async throws -> Bool {
        guard machine.spec.pendingTTL != nil, machine.spec.wanted == .running, let state = vm.run?.state,
            state.isServing, !state.isSaving, !state.isGoingDown
        else { return false }
        try await vm.store.updateSpec { [now = vm.clock.now()] in $0.beginTTL(at: now) }
        return true
    }

    func expire(_ machine: VirtualMachine) async throws {
        do {
            try await requireTrash(for: machine)
            isResuming = try await resumeForStop(machine)
            if isResuming { return }
            try await vm.store.updateSpec { [now = vm.clock.now()] spec in
                // The TTL may have been extended.
                guard let instant = spec.expiresAt, now >= instant else { return }
                guard spec.expire() else {
                    throw CoveyError(.conflict, "it is protected against deletion", remedy: "covey vm protect --off")
                }
            }
            try vm.faults.reach("expire.recorded")
        } catch let error as CoveyError where error.code == .conflict || error.code == .denied {
            isRefused = true
            resumeDeadline = nil
            try await vm.setCondition(
                Self.condition, .yes, reason: "Refused", "the TTL has expired, but the VM is kept: \(error.message)",
                current: machine)
        }
    }

    /// Has a suspended VM run again, so that it stops cleanly. Returns whether that is under way.
    private func resumeForStop(_ machine: VirtualMachine) async throws -> Bool {
        guard resumeDeadline == nil else { return isOnItsWay(machine) }
        let stopsSleeper: Bool = machine.spec.onExpiry == .stop && machine.isIdleSleeper && machine.spec.hold == nil
        guard machine.spec.isDeletedAtExpiry ? machine.needsResume(toEnd: .expired) : stopsSleeper else { return false }
        try await vm.store.updateSpec { $0.resumeForStop() }
        resumeDeadline = vm.clock.uptime() + Self.resumeLimit
        return true
    }

    private func isOnItsWay(_ machine: VirtualMachine) -> Bool {
        guard let end = resumeDeadline, vm.clock.uptime() < end, machine.spec.wanted == .running else { return false }
        let hasBegun: Bool = machine.status.observedStart >= machine.spec.startRequest
        return !hasBegun || !machine.status.isDown && vm.run?.state.isServing != true
    }

    /// Errors: ``ErrorCode/conflict`` while the trash cannot keep the root disk.
    private func requireTrash(for machine: VirtualMachine) async throws {
        guard machine.spec.isDeletedAtExpiry, !machine.spec.isProtected, machine.leavesTrash(because: .expired)
        else { return }
        var demand = TrashDemand(tenant: machine.metadata.tenant)
        demand.machines = [vm.id]
        guard let obstacle = try await vm.node.gate.intake.obstacle(to: demand) else { return }
        vm.alarms.wake(after: Self.retryDelay)
        throw CoveyError(
            .conflict, "the trash cannot keep its disk: \(obstacle); covey rm -f --purge deletes it for good")
    }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard !machine.spec.deleting else { return }
        if machine.spec.expiresAt.map({ vm.clock.now() < $0 }) ?? true { resumeDeadline = nil }
        guard let instant = machine.spec.expiresAt else {
            return try await vm.clearCondition(Self.condition, current: machine)
        }
        let (now, uptime) = (vm.clock.now(), vm.clock.uptime())
        guard now < instant else {
            if isResuming, let end = resumeDeadline, isOnItsWay(machine) { return vm.alarms.wake(by: end) }
            // It expired after the planner ran. A save or live migration postpones that, and wakes the worker when it ends.
            if !isRefused, vm.run?.state.isSaving != true { vm.post(Reconcile()) }
            return
        }
        let left = instant.since(now)
        guard left <= MachineLife.expiryWarning else {
            vm.alarms.wake(by: uptime + left - MachineLife.expiryWarning)
            return try await vm.clearCondition(Self.condition, current: machine)
        }
        vm.alarms.wake(by: uptime + left)
        guard machine.spec.isDeletedAtExpiry else {
            return try await vm.clearCondition(Self.condition, current: machine)
        }
        try await vm.setCondition(
            Self.condition, .yes, reason: "TTL", "the VM will be deleted when its TTL expires at \(instant)",
            current: machine)
    }
}
