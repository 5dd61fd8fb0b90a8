package import CoveyModel
package import CoveyRepositories
internal import CoveyScheduler
internal import CoveyTelemetry
package import Logging

/// Fences silent nodes, restarts their HA VMs elsewhere, and ends their tasks' attempts.
///
/// A VM that no node can take stays bound to its own, and continues with its full disk if that returns.
package struct FailoverController: Sendable {
    private static let retry = Duration.seconds(2)

    private let repositories: Repositories
    private let node: NodeID
    private let now: @Sendable () -> Timestamp
    private let clock: StoreClock
    private let logger: Logger
    private var planner = FailoverPlanner()
    private var relocation: ReplicaRelocation
    private var isBraking = false

    /// - Parameter node: The node that it runs on.
    package init(
        _ repositories: Repositories, node: NodeID, now: @escaping @Sendable () -> Timestamp,
        clock: StoreClock = StoreClock(), logger: Logger
    ) {
        self.repositories = repositories
        self.node = node
        self.now = now
        self.clock = clock
        self.logger = logger
        relocation = ReplicaRelocation(repositories)
    }

    /// Runs until it is cancelled. Errors: the store's.
    package mutating func run() async throws {
        while true {
            let (revision, wake) = try await pass()
            try await repositories.nodes.waitForChange(after: revision, until: wake, clock: clock)
        }
    }

    /// Acts once. Returns the revision that it started from, and when it wants to act again.
    @discardableResult
    package mutating func pass() async throws -> (revision: Revision, wake: Duration) {
        let listing = try await repositories.nodes.list()
        let members = listing.items.filter { $0.status.address != nil }
        let (present, marks) = (try await repositories.nodes.present(), try await repositories.fencing.marks())
        let silent = members.map(\.metadata.id).filter { !present.contains($0) && $0 != node }
        var (suspects, stranded): ([FailoverPlanner.Suspect], [NodeID: [VirtualMachine]]) = ([], [:])
        for id in Set(silent).union(marks.keys).sorted() {
            let machines = try await repositories.moves.stranded(on: id, isConfirmed: marks[id]?.isConfirmed == true)
            guard !machines.isEmpty, let (terms, revision) = try await repositories.fencing.terms(of: id) else {
                continue
            }
            stranded[id] = machines
            suspects.append(
                .init(id, terms: (terms, revision.number), mark: marks[id].map { ($0.revision.number, $0.isConfirmed) })
            )
        }
        let plan = planner.plan(suspects, silent: silent.count, of: members.count, at: clock.elapsed())
        if plan.isBraking, !isBraking { try await reportBrake(silent.count, of: members) }
        isBraking = plan.isBraking
        if let suspect = suspects.first(where: { $0.node == plan.fence }),
            let lost = members.first(where: { $0.metadata.id == suspect.node })
        {
            if try await repositories.fencing.fence(lost, terms: Revision(suspect.terms.revision)) {
                Instrument.fencings.count()
            }
        }
        for id in plan.evacuate {
            guard let mark = marks[id] else { continue }
            for machine in (stranded[id] ?? []).inFailoverOrder { try await failOver(machine, after: mark) }
        }
        // A VM of a silent node may be started at any time, which no watch here reports.
        let latest = clock.elapsed() + (!suspects.isEmpty ? Self.retry : .seconds(silent.isEmpty ? 300 : 10))
        return (listing.revision, min(plan.wake ?? latest, latest))
    }

    private mutating func failOver(_ machine: VirtualMachine, after mark: Fencing.Mark) async throws {
        do {
            guard machine.spec.task == nil else {
                _ = try await ifFound { try await repositories.moves.discard(machine, after: mark) }
                return
            }
            let (demand, view) = try await FailoverDemands(repositories: repositories).demand(
                of: machine, after: mark, in: try await repositories.placements.view(from: node))
            var scheduler = Scheduler(view)
            switch scheduler.schedule(demand) {
            case .place(let target):
                if try await repositories.moves.failOver(machine, to: target, after: mark) {
                    Instrument.failovers.count()
                }
            case .preempt(let target, let victims):
                for victim in victims { _ = try await repositories.placements.evict(victim, on: target) }
            case .wait:
                if let progress = try await relocation.advance(machine, in: view, at: clock.elapsed()) {
                    throw CoveyError(.exhausted, progress)
                }
                guard mark.isConfirmed, let target = Self.refuge(for: machine, demand, in: view) else {
                    throw CoveyError(.exhausted, "no node can run it (\(scheduler.explain(demand).summary))")
                }
                if try await repositories.moves.failOver(machine, to: target, after: mark, isForced: true) {
                    Instrument.failovers.count()
                }
            }
        } catch let error as CoveyError where ![.unavailable, .outcomeUnknown].contains(error.code) {
            try await block(machine, error)
        }
    }

    /// Where a VM whose node never returns waits for capacity.
    private static func refuge(for machine: VirtualMachine, _ demand: Demand, in view: ClusterView) -> NodeID? {
        if let holder = machine.replica?.node {
            return view.members.contains { $0.isPresent && $0.node.metadata.id == holder } ? holder : nil
        }
        var stopped = demand
        stopped.reservation = Reservation(machine, isRunning: false)
        var scheduler = Scheduler(view)
        guard case .place(let node) = scheduler.schedule(stopped) else { return nil }
        return node
    }

    private func block(_ machine: VirtualMachine, _ error: CoveyError) async throws {
        let condition = Condition(
            type: .failoverBlocked, state: .yes, reason: error.code.rawValue,
            message: "it waits for its lost node: \(error.message)", since: now())
        guard !machine.status.conditions.contains(where: { $0.message == condition.message }) else { return }
        logger.warning("cannot fail a VM over", metadata: ["vm": "\(machine.metadata.id)", "error": "\(error)"])
        _ = try await ifFound {
            try await repositories.machines.updateStatus(machine.metadata.id) { status in
                if status.node == machine.status.node { status.conditions.set(condition) }
            }
        }
    }

    private func reportBrake(_ silent: Int, of members: [Node]) async throws {
        let message =
            "\(silent) of \(members.count) nodes are silent, so no VM fails over for \(FailoverPlanner.brake.text); "
            + "covey node rm --force confirms that a host is off"
        try await repositories.events.tell(
            Happening(.failover, message, detail: "brake"),
            about: ResourceReference("node", try await repositories.nodes.name(of: node)), "\(node)", .standard)
    }
}
