package import CoveyModel
package import CoveyRepositories
internal import CoveyScheduler
internal import CoveyTelemetry
package import Logging

/// Gives queued VMs a node and capacity.
///
/// Each pass reads the queue. It takes the cluster from the ``PlacementIndex``, or from the store unless all VMs fit by
/// that. The binding transaction checks capacity again: a stale pass cannot overcommit a node.
package struct PlacementController: Sendable {
    /// The most nodes that are written to at a time.
    private static let concurrency = 16

    private let repositories: Repositories
    private let node: NodeID
    private let index: PlacementIndex?
    private let now: @Sendable () -> Timestamp
    private let clock: StoreClock
    private let logger: Logger
    private var placements: Placements { repositories.placements }

    /// - Parameter node: The node that it runs on.
    package init(
        _ repositories: Repositories, node: NodeID, index: PlacementIndex? = nil,
        now: @escaping @Sendable () -> Timestamp,
        clock: StoreClock = StoreClock(), logger: Logger
    ) {
        self.repositories = repositories
        self.node = node
        self.index = index
        self.now = now
        self.clock = clock
        self.logger = logger
    }

    /// Runs until it is cancelled. Errors: the store's.
    package func run() async throws {
        var silent: Set<NodeID> = []
        while true {
            if try await repositories.nodes.isCluster() { silent = try await requeueFromSilentNodes(besides: silent) }
            let (revision, isWaiting) = try await pass()
            // Time alone expires VMs and clears transient failures.
            try await placements.waitForChange(
                after: revision, isWaiting: isWaiting, until: clock.elapsed() + .seconds(isWaiting ? 5 : 300),
                clock: clock)
        }
    }

    /// Works through the queue once. Returns the revision that it started from, and whether the queue had VMs.
    @discardableResult
    package func pass() async throws -> (revision: Revision, isWaiting: Bool) {
        let queue = try await placements.readQueue()
        let revision = queue.machines.revision
        for record in queue.machines.setAside { logger.error("record quarantined", metadata: ["key": "\(record.key)"]) }
        let waiting = try await UnboundMachines(repositories: repositories, now: now()).settle(queue)
        guard !waiting.isEmpty else { return (revision, false) }
        if try await !placeByIndex(waiting, of: queue) { try await placeByStore(waiting, of: queue) }
        return (revision, true)
    }

    /// Writes nothing, and returns false, unless all are new VMs that fit.
    private func placeByIndex(_ waiting: [MachineID: VirtualMachine], of queue: PlacementQueue) async throws -> Bool {
        guard let index, waiting.values.allSatisfy({ $0.status.node == nil }), let snapshot = try await index.snapshot()
        else { return false }
        var scheduler = snapshot.scheduler
        var bindings: [NodeID: [VirtualMachine]] = [:]
        for demand in Scheduler.ordered(try await demands(of: waiting, in: snapshot.view)) {
            guard case .place(let node) = scheduler.schedule(demand), let machine = waiting[demand.reservation.machine]
            else { return false }
            bindings[node, default: []].append(machine)
        }
        for node in bindings.keys.sorted() where try await !index.confirms(node, of: snapshot) { return false }
        try await bind(bindings, of: queue, in: snapshot.view)
        return true
    }

    private func demands(of waiting: [MachineID: VirtualMachine], in view: ClusterView) async throws -> [Demand] {
        var demands: [Demand] = []
        for (_, machine) in waiting.sorted(by: { $0.key < $1.key }) {
            try await attempt(machine) { demands.append(try await placements.demand(of: machine, in: view)) }
        }
        return demands
    }

    private func placeByStore(_ waiting: [MachineID: VirtualMachine], of queue: PlacementQueue) async throws {
        var view = try await placements.view(from: node)
        var demands = try await demands(of: waiting, in: view)
        // A preempted VM must not get back the capacity that it has freed for a failover.
        if waiting.values.contains(where: { $0.status.node != nil }) {
            let failovers = try await FailoverDemands(repositories: repositories).all(in: view)
            demands += failovers.demands.filter { waiting[$0.reservation.machine] == nil }
            view = failovers.view
        }
        var scheduler = Scheduler(view)
        var bindings: [NodeID: [VirtualMachine]] = [:]
        var postponed: [(machine: VirtualMachine, decision: Decision, reasons: [NodeVerdict])] = []
        for demand in Scheduler.ordered(demands) {
            let decision = scheduler.schedule(demand)
            guard let machine = waiting[demand.reservation.machine] else { continue }
            switch decision {
            case .place(let node): bindings[node, default: []].append(machine)
            case .wait:
                // It fails over from there, with the replicas of its volumes.
                let lost = try await ifFound { try await repositories.volumes.lostNode(of: machine, in: view) }
                if let node = lost ?? nil {
                    bindings[node, default: []].append(machine)
                } else {
                    postponed.append((machine, .wait, scheduler.explain(demand)))
                }
            case .preempt(let node, let victims): postponed.append((machine, .preempt(node, victims: victims), []))
            }
        }
        try await bind(bindings, of: queue, in: view)
        for (machine, decision, reasons) in postponed {
            try await attempt(machine) { try await postpone(machine, decision, reasons) }
        }
    }

    /// One node's bindings are written in order, since they compare the same key.
    private func bind(_ bindings: [NodeID: [VirtualMachine]], of queue: PlacementQueue, in view: ClusterView)
        async throws
    {
        let limited = Set(view.vmsPerNode.keys)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (index, (node, machines)) in bindings.sorted(by: { $0.key < $1.key }).enumerated() {
                if index >= Self.concurrency { try await group.next() }
                group.addTask {
                    for batch in queue.batches(of: machines, limitedTenants: limited) {
                        if try await bind(together: batch, of: queue, to: node) { continue }
                        for machine in batch { try await attempt(machine) { try await bind(machine, to: node) } }
                    }
                }
            }
            try await group.waitForAll()
        }
    }

    /// False leaves the VMs to be bound one by one, which also reports why one of them cannot be.
    private func bind(together batch: [VirtualMachine], of queue: PlacementQueue, to node: NodeID) async throws -> Bool
    {
        guard batch.count > 1 else { return false }
        do {
            guard try await placements.bind(together: batch, of: queue, to: node) else { return false }
        } catch let error as CoveyError where error.code != .unavailable {
            return false
        }
        for machine in batch { Instrument.placementWait.observe(now().since(machine.metadata.createdAt)) }
        return true
    }

    private func bind(_ machine: VirtualMachine, to node: NodeID) async throws {
        let (isNew, created) = (machine.status.node == nil, machine.metadata.createdAt)
        let span = machine.status.trace.flatMap { TraceSpan("schedule", parent: $0, from: min(created, now())) }
        guard try await placements.bind(machine, to: node, trace: span?.traceparent) else { return }
        span?.end(["covey.vm": machine.metadata.name, "covey.node.id": "\(node)"])
        if isNew { Instrument.placementWait.observe(now().since(created)) }
    }

    private func postpone(_ machine: VirtualMachine, _ decision: Decision, _ verdicts: [NodeVerdict]) async throws {
        if case .preempt(let node, let victims) = decision {
            for victim in victims { _ = try await placements.evict(victim, on: node) }
            let name = try await repositories.nodes.name(of: node)
            return try await placements.postpone(
                machine, reason: "Preempting", "VMs of lower priority are being stopped on node \(name)")
        }
        var verdicts = verdicts
        if let node = machine.status.node {
            let name = try await repositories.nodes.name(of: node)
            verdicts.removeAll { $0.node != name }
        }
        try await placements.postpone(
            machine, reason: Placements.noCapacity, "no node can run it (\(verdicts.summary))")
    }

    /// Takes back the VMs that nodes were given just before they fell silent. Returns the silent nodes.
    private func requeueFromSilentNodes(besides handled: Set<NodeID>) async throws -> Set<NodeID> {
        let present = try await repositories.nodes.present().union([node])
        let silent = Set(try await repositories.nodes.list().items.map(\.metadata.id)).subtracting(present)
        for node in silent.subtracting(handled).sorted() {
            for machine in try await repositories.machines.list(node: node).items where machine.status.phase == .pending
            {
                try await attempt(machine) { _ = try await placements.unbind(machine) }
            }
        }
        return silent
    }

    /// One VM's failure must not hold up the others. It stays queued, and the next pass tries again.
    private func attempt(_ machine: VirtualMachine, _ body: () async throws -> Void) async throws {
        do { try await body() } catch let error as CoveyError
            where ![.unavailable, .outcomeUnknown].contains(error.code)
        {
            let isRace = [.notFound, .conflict, .exhausted].contains(error.code)
            logger.log(
                level: isRace ? .debug : .error, "cannot place a VM",
                metadata: ["vm": "\(machine.metadata.id)", "error": "\(error)"])
        }
    }
}
