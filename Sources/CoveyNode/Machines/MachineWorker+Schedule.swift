internal import CoveyModel
internal import CoveyStore
internal import CoveyVMM
internal import Logging

/// Snapshots that are taken by themselves.
extension MachineWorker {
    /// How long after one that could not be taken the next is tried.
    private static let pause = Duration.seconds(300)

    /// Asks for the snapshot that is due, and for the end of the oldest beyond those that stay.
    func followSchedule(_ machine: VirtualMachine) async throws {
        guard let schedule = machine.spec.snapshots else {
            snapshotDue = nil
            return
        }
        guard let active = run, active.serving, !active.isGoingDown, active.saving == nil,
            machine.status.phase == .running, machine.spec.wanted == .running, machine.spec.hold == nil,
            machine.pendingFork == nil
        else { return }
        let (now, uptime) = (host.clock.now(), host.clock.uptime())
        if let due = snapshotDue, due.schedule == schedule, due.at > uptime { return wakeLife(at: due.at) }
        let snapshots = host.repositories.snapshots
        let taken = try await snapshots.list(labels: [SnapshotSchedule.label: "\(id)"]).items
            .filter { !$0.spec.deleting && $0.status.state == .ready }
            .sorted { $0.moment < $1.moment }
        for old in taken.dropLast(schedule.keep) {
            _ = try await snapshots.requestRemoval(
                old.metadata.id, node: host.node, requestID: "schedule-\(old.metadata.id)")
        }
        var left = taken.last.map { schedule.every - now.since($0.moment) } ?? .zero
        if left <= .zero {
            do {
                let drivers = active.vmm is any TemplateVMM ? [active.vmm.handle.driver] : []
                _ = try await snapshots.create(
                    of: id, name: nil, labels: [SnapshotSchedule.label: "\(id)"], drivers: drivers,
                    requestID: "schedule-\(id)-\(now.milliseconds)")
                left = schedule.every
            } catch let error as CoveyError where error.code != .unavailable && error.code != .outcomeUnknown {
                logger.warning("no snapshot by its schedule", metadata: ["error": "\(error)"])
                try await say(machine, Self.unsnapshotted, "Refused", "no snapshot was taken: \(error.message)")
                left = Self.pause
            }
        }
        snapshotDue = (schedule, uptime + left)
        wakeLife(at: uptime + left)
    }

    /// One that was asked for could not be taken: where that was by a schedule it is said, and soon tried again.
    func snapshotFailed(_ error: CoveyError) async throws {
        guard let due = snapshotDue else { return }
        snapshotDue = (due.schedule, host.clock.uptime() + Self.pause)
        let machine = try await host.repositories.machines.get(id)
        try await say(machine, Self.unsnapshotted, "Failed", "no snapshot was taken: \(error.message)")
    }

    static let unsnapshotted = "SnapshotsFail"
}

extension Snapshot {
    /// What it shows, by the clock of its node.
    fileprivate var moment: Timestamp { status.takenAt ?? metadata.createdAt }
}
