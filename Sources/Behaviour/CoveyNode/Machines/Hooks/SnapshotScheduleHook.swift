internal import CoveyModel
internal import CoveyRepositories
internal import CoveyVMM
internal import Logging

/// Requests scheduled snapshots, and removes those beyond the retention count that no pool or task uses.
final class SnapshotScheduleHook: ReconcileHook {
    private static let condition = ConditionType.snapshotsFail
    private static let retryDelay = Duration.seconds(300)

    private let vm: MachineContext
    /// When the next snapshot is due, on the monotonic clock; nil if that must be computed.
    private var due: (schedule: SnapshotSchedule, at: Duration)?

    init(_ vm: MachineContext) { self.vm = vm }

    func reconcile(_ machine: VirtualMachine) async throws {
        guard !machine.spec.deleting, let schedule = machine.spec.snapshots else {
            due = nil
            return
        }
        // A snapshot would fail a migration, and so a drain.
        guard let run = vm.run, run.state.isServing, !run.state.isGoingDown, !run.state.isSaving,
            machine.status.phase == .running, machine.spec.wanted == .running, machine.isSteady
        else { return }
        let (now, uptime) = (vm.clock.now(), vm.clock.uptime())
        if let due, due.schedule == schedule, due.at > uptime { return vm.alarms.wake(by: due.at) }
        let (snapshots, labels) = (vm.store.snapshots, [SnapshotSchedule.label: "\(vm.id)"])
        let taken = try await snapshots.list(labels: labels).items
            .filter { !$0.spec.deleting && $0.status.state == .ready }
            .sorted { $0.moment < $1.moment }
        var left = taken.last.map { schedule.every - now.since($0.moment) } ?? .zero
        // More snapshots would only fill the disk while the old ones cannot go.
        if let obstacle = try await expire(taken.dropLast(schedule.keep)) {
            try await report(obstacle, reason: "TrashFull", machine)
            left = Self.retryDelay
        }
        if left <= .zero {
            do {
                let drivers = run.vmm is any TemplateVMM ? [run.vmm.handle.driver] : []
                _ = try await snapshots.create(
                    of: vm.id, name: nil, labels: labels, drivers: drivers,
                    requestID: "schedule-\(vm.id)-\(now.milliseconds)")
                left = schedule.every
            } catch let error as CoveyError where !error.isOutage {
                vm.logger.warning("scheduled snapshot failed", metadata: ["error": "\(error)"])
                try await report(error, reason: "Refused", machine)
                left = Self.retryDelay
            }
        }
        due = (schedule, uptime + left)
        vm.alarms.wake(by: uptime + left)
    }

    /// Requests the removal of those that nothing needs. Returns why one has to wait.
    private func expire(_ snapshots: some Sequence<Snapshot>) async throws -> CoveyError? {
        for old in snapshots {
            var demand = TrashDemand(tenant: old.metadata.tenant)
            demand.snapshots = [old.metadata.id]
            do {
                try await vm.store.snapshots.checkUnused(old)
                if let obstacle = try await vm.node.gate.intake.obstacle(to: demand) {
                    let name = old.metadata.name
                    return CoveyError(
                        .exhausted,
                        "the trash cannot keep snapshot \(name): \(obstacle); covey snapshot rm --purge \(name) deletes it"
                    )
                }
                _ = try await vm.store.snapshots.requestRemoval(
                    old.metadata.id, node: vm.node.id,
                    requestID: "schedule-\(old.metadata.id)-\(old.metadata.generation)",
                    isExpired: true)
            } catch let error as CoveyError where error.code == .conflict || error.code == .notFound { continue }
        }
        return nil
    }

    func snapshotSucceeded() async throws {
        due = nil
        try await vm.clearCondition(Self.condition, current: try await vm.store.load())
    }

    /// Reports the failure and retries soon, if the VM has a schedule.
    func snapshotFailed(_ error: CoveyError) async throws {
        guard let schedule = due?.schedule else { return }
        due = (schedule, vm.clock.uptime() + Self.retryDelay)
        try await report(error, reason: "Failed", try await vm.store.load())
    }

    private func report(_ error: CoveyError, reason: String, _ machine: VirtualMachine) async throws {
        try await vm.setCondition(
            Self.condition, .yes, reason: reason, "no snapshot was taken: \(error.message)", current: machine)
    }
}

extension Snapshot {
    fileprivate var moment: Timestamp { status.takenAt ?? metadata.createdAt }
}
