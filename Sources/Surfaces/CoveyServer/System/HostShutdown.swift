internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

/// Prepares a node for a shutdown of its host, or undoes that.
///
/// HA VMs are migrated, and services replace their replicas.
/// The other VMs, and those that cannot move, are stopped and held until the host has booted again.
struct HostShutdown: Sendable {
    typealias Report = @Sendable (MachineShutdown) async throws -> Void

    /// The default time limit.
    static let limit = Duration.seconds(80)
    /// How long a VM that is killed needs to exit.
    private static let margin = Duration.seconds(5)
    /// After this long without a response, the store counts as unavailable.
    private static let storeLimit = Duration.seconds(8)

    let context: ServiceContext
    private var repositories: Repositories { context.repositories }
    private var local: NodeID { context.settings.node }

    /// Reports each VM once it has left or stopped, and at the end of the time each that has not.
    func stop(within limit: Duration, report: Report) async throws {
        guard (.seconds(1) ... .seconds(3600)).contains(limit) else {
            throw CoveyError(.invalid, "a deadline of \(limit.text) is out of range", remedy: "use 1s to 1h")
        }
        let end = context.elapsed() + limit
        let node: Node
        do {
            node = try await read { try await repositories.nodes.get(local) }
            if let boot = node.status.bootID { return try await stop(boot: boot, limit, until: end, report) }
        } catch let error as CoveyError where [.unavailable, .outcomeUnknown, .deadline].contains(error.code) {
            let left = max(end - context.elapsed(), limit / 4)
            for outcome in try await context.gateway.stopMachines(on: local, within: left) { try await report(outcome) }
            return
        }
        throw CoveyError(
            .unavailable, "the boot id of node \(node.metadata.name) is unknown", remedy: "restart the daemon")
    }

    /// Starts the VMs that a shutdown has stopped, except those that are to stay down.
    func cancel(report: Report) async throws {
        try await context.gateway.cancelShutdown(on: local)
        if context.peers != nil {
            try await repositories.nodes.updateStatus(local) {
                $0.conditions.removeAll { $0.reason == Node.shuttingDown }
            }
        }
        let held = try await machines().filter { $0.spec.hold != nil && !$0.spec.deleting }
        try await change(held.filter { !$0.needsStartAfterCancel }) { $0.hold = nil }
        try await change(held.filter { $0.needsStartAfterCancel }) { spec in
            if spec.hold != nil, spec.wanted != .stopped { spec.startRequest += 1 }
            spec.hold = nil
        }
        for machine in held { try await report(MachineShutdown(machine, isDone: true)) }
    }

    private func stop(boot: String, _ limit: Duration, until end: Duration, _ report: Report) async throws {
        // During a hold of the cluster no VM is to move, as when all hosts are shut down.
        let evacuates = context.peers == nil ? false : try await repositories.fencing.holdEnd() == nil
        if evacuates { try await refuseNewMachines() }
        if context.peers != nil {
            let name = try await repositories.nodes.name(of: local)
            try await context.turnAwayArrivals(at: local, "node \(name) is shutting down")
        }
        let (changes, wake) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            // The timer notices the deadlines, which no record announces, and stands in if the watch fails.
            group.addTask { for try await _ in repositories.machines.watch() { wake.yield() } }
            group.addTask {
                while true {
                    wake.yield()
                    try await Task.sleep(for: .milliseconds(250))
                }
            }
            try await follow(changes, boot: boot, evacuates: evacuates, limit, until: end, report)
        }
        if evacuates { try await awaitReplicas(until: end, report) }
    }

    /// Waits for other nodes to replace the replicas that are here, and reports the VMs for which they do not.
    private func awaitReplicas(until end: Duration, _ report: Report) async throws {
        let departure = ReplicaDeparture(context: context, node: local)
        for machine in try await read({ try await repositories.machines.list().items })
        where machine.replica?.node == local && !machine.spec.deleting {
            do {
                _ = try await departure.wait(for: machine, within: max(end - context.elapsed(), .milliseconds(1))) {
                    _ in
                }
            } catch let error as CoveyError where error.code != .cancelled {
                var outcome = MachineShutdown(machine, isDone: true)
                outcome.warning = "its replica is on this host, so it cannot fail over meanwhile: \(error.message)"
                try await report(outcome)
            }
        }
    }

    /// Takes every VM's next step after each change, until all have been reported.
    private func follow(
        _ changes: AsyncStream<Void>, boot: String, evacuates: Bool, _ limit: Duration, until end: Duration,
        _ report: Report
    ) async throws {
        var (seen, waiting, moving) = (Set<MachineID>(), Set<MachineID>(), Set<MachineID>())
        var evicted: [MachineID: VirtualMachine] = [:]
        for await _ in changes {
            let (listed, left) = (try await machines(), end - context.elapsed())
            let new = listed.filter { $0.needsShutdown && seen.insert($0.metadata.id).inserted }
            waiting.formUnion(new.map(\.metadata.id))
            let mayLeave = evacuates && left > limit / 2
            // A hold ends a migration. Half of the time remains for the stop and the final replica.
            let stuck = listed.filter {
                moving.contains($0.metadata.id) && (!$0.isOnItsWay || left <= limit / 2)
            }
            try await hold(new.filter { !(mayLeave && $0.leavesAtShutdown) }, boot: boot, within: limit)
            try await hold(stuck, boot: boot, within: left)
            moving.subtract(stuck.map(\.metadata.id))
            for machine in new where mayLeave && machine.leavesAtShutdown {
                moving.insert(machine.metadata.id)
                if machine.isReplaceable { evicted[machine.metadata.id] = machine }
                try await migrate(machine)
            }
            for id in waiting.subtracting(listed.map(\.metadata.id)).sorted() {
                // An interrupted cleanup would leave its old disks as leaks.
                if left > .zero, try await context.gateway.manages(on: local, id) { continue }
                waiting.remove(id)
                if let outcome = try await departure(of: id, evicted: evicted[id]) { try await report(outcome) }
            }
            let changed = Set((new + stuck).map(\.metadata.id))
            for machine in listed where waiting.contains(machine.metadata.id) {
                let isCurrent = !changed.contains(machine.metadata.id)
                guard left <= .zero || isCurrent && !moving.contains(machine.metadata.id) && isSettled(machine) else {
                    continue
                }
                waiting.remove(machine.metadata.id)
                try await report(outcome(of: machine))
            }
            if waiting.isEmpty { return }
        }
        throw CancellationError()
    }

    /// Where a VM, or the successor of a replica, has gone; nil if it was deleted.
    private func departure(of id: MachineID, evicted: VirtualMachine?) async throws -> MachineShutdown? {
        guard let machine = try await ifFound({ try await repositories.machines.get(id) }) ?? evicted else {
            return nil
        }
        let target =
            evicted == nil ? machine.status.node : try await Eviction(context: context).successorNode(of: machine)
        var outcome = MachineShutdown(machine, isDone: true)
        if let target { outcome.node = try await repositories.nodes.name(of: target) }
        return outcome
    }

    /// Whether it has stopped, and its final replica has been sent or has failed.
    private func isSettled(_ machine: VirtualMachine) -> Bool {
        guard machine.status.phase.hasEnded else { return false }
        guard context.peers != nil, machine.spec.replicationInterval != nil, !machine.spec.deleting else { return true }
        let reason = machine.status.conditions.first { $0.type == .replicated }?.reason
        return machine.hasFinalReplica || machine.beginsAsCopy || reason.flatMap(ErrorCode.init) != nil
    }

    private func outcome(of machine: VirtualMachine) -> MachineShutdown {
        var outcome = MachineShutdown(machine, isDone: machine.status.phase.hasEnded)
        if context.peers != nil, machine.spec.isHighlyAvailable, !machine.spec.deleting, !machine.hasFinalReplica {
            outcome.warning =
                "it will not fail over, and waits for this host: \(machine.whyUnprotected ?? FailoverObstacle.outdated.message)"
        }
        return outcome
    }

    /// Requests a migration or a replacement. If that is refused, the VM has none pending, and is held next.
    private func migrate(_ machine: VirtualMachine) async throws {
        guard machine.pendingMigration == nil else { return }
        do {
            if machine.isReplaceable {
                try await Eviction(context: context).request(machine)
            } else {
                _ = try await Migrations(context: context).request(machine, to: nil, mode: .auto, requestID: nil)
            }
        } catch let error as CoveyError where error.code != .cancelled {}
    }

    private func refuseNewMachines() async throws {
        let condition = Condition(
            type: .schedulable, state: .no, reason: Node.shuttingDown, message: "its host is shutting down",
            since: repositories.now())
        try await repositories.nodes.updateStatus(local) { $0.conditions.set(condition) }
    }

    private func hold(_ machines: [VirtualMachine], boot: String, within limit: Duration) async throws {
        let hold = HostHold(boot: boot, grace: max(limit - Self.margin, limit / 2, .zero))
        try await change(machines) { spec in
            spec.hold = hold
            if spec.onHostShutdown == .stayDown { spec.wanted = .stopped }
            if spec.pool != nil {
                // Its pool creates another one when the host is back.
                spec.wanted = .stopped
                spec.stopMode = .kill
            }
            spec.startsCold = false
            // A pause does not outlive the memory that it keeps.
            if spec.wanted == .paused { spec.wanted = .running }
        }
    }

    /// Changes the VMs that are still on this node.
    private func change(
        _ machines: [VirtualMachine], _ change: @escaping @Sendable (inout MachineSpec) -> Void
    ) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for machine in machines {
                let writer = repositories.machines.writer(for: machine.metadata.id, on: local)
                group.addTask {
                    do {
                        _ = try await ifFound { try await writer.updateSpec { if !$0.deleting { change(&$0) } } }
                    } catch is MachineRebound {}
                }
            }
        }
    }

    private func machines() async throws -> [VirtualMachine] {
        try await read { try await repositories.machines.list(node: local).items }
    }

    private func read<T: Sendable>(_ body: @escaping @Sendable () async throws -> T) async throws -> T {
        try await withDeadline(Self.storeLimit, "reading the store", operation: body)
    }
}

extension VirtualMachine {
    /// One that has ended may wait for its restart, and one that is being deleted may still be flushing its volumes.
    /// One that sleeps would fail over, or wake after the boot.
    fileprivate var needsShutdown: Bool {
        if spec.sleeps, spec.isHighlyAvailable || spec.onHostShutdown == .stayDown { return true }
        // A cancellation must not start a container that has stayed down since an earlier reboot.
        if status.phase.hasEnded, status.lastEnd == .hostDown, !willRunAgain { return false }
        return !status.phase.hasEnded || spec.wanted != .stopped && !spec.deleting
    }

    /// Whether it is a container that the shutdown stops, and that its restart policy would keep down.
    fileprivate var needsStartAfterCancel: Bool {
        guard !spec.removeWhenStopped, spec.startRequest <= status.observedStart else { return false }
        if status.phase.hasEnded { return status.lastEnd == .hostDown && spec.staysDownByPolicy(status) }
        // Its command may yet exit without an error.
        var ended: MachineStatus = status
        ended.exitCode = 0
        return spec.staysDownByPolicy(ended)
    }

    fileprivate var isOnItsWay: Bool { pendingMigration != nil || spec.service?.evicted == true }

    fileprivate var leavesAtShutdown: Bool {
        (spec.isHighlyAvailable || isReplaceable) && !spec.deleting && spec.hold == nil
            && spec.onHostShutdown != .stayDown && (spec.sleeps || spec.wanted != .stopped && !status.phase.hasEnded)
    }
}

extension MachineShutdown {
    fileprivate init(_ machine: VirtualMachine, isDone: Bool) {
        self.init(name: machine.metadata.name, isDone: isDone, phase: machine.status.phase)
    }
}

extension MachinePhase {
    fileprivate var hasEnded: Bool { self == .stopped || self == .failed }
}
