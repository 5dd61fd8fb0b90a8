package import CoveyModel

/// What to do for a VM that waits.
package enum Decision: Hashable, Sendable {
    /// Reserve capacity on this node.
    case place(NodeID)
    /// It fits on this node once these VMs, and those that are already being evicted, have stopped.
    case preempt(NodeID, victims: [MachineID])
    /// It fits nowhere.
    case wait
}

/// Chooses nodes for VMs. It is a value without clock, randomness or I/O: equal inputs give equal decisions.
package struct Scheduler: Sendable {
    /// Having the image is worth this share of a node's free capacity.
    private static let imageBonus = 0.02

    private var table: NodeTable
    private var groups: GroupIndex
    /// The nodes that pass each filter that has been used. Most VMs share a few filters.
    private var eligible: [NodeFilter: [Int]] = [:]

    /// Starts from the current state of the cluster.
    package init(_ view: ClusterView) {
        table = NodeTable(view)
        groups = GroupIndex(view)
    }

    /// The nodes with their reservations, those that were assumed included.
    package var members: [ClusterView.Member] { table.members }

    /// Nil for a node that it does not know.
    package func member(_ node: NodeID) -> ClusterView.Member? { table.index[node].map { table.members[$0] } }

    /// Follows a change of the cluster, in time that does not depend on the other nodes' VMs. Nil removes the reservation.
    package mutating func set(_ reservation: Reservation?, of machine: MachineID, on node: NodeID) {
        guard let index = table.index[node] else { return }
        if let old = table.replace(machine, with: reservation, on: index) { groups.remove(old, on: index) }
        if let reservation { groups.add(reservation, on: index) }
    }

    /// Orders a queue: the highest priority first, then the oldest VM.
    package static func ordered(_ demands: [Demand]) -> [Demand] {
        demands.sorted {
            (-$0.reservation.priority, $0.reservation.machine) < (-$1.reservation.priority, $1.reservation.machine)
        }
    }

    /// Decides for one VM, and assumes that the decision is carried out.
    ///
    /// A VM that preempts claims its capacity at once, so that later, less important ones cannot take it.
    package mutating func schedule(_ demand: Demand) -> Decision {
        let rules = groups.rules(for: demand)
        let candidates = candidates(for: demand)
        let need = demand.need
        if let index = best(of: candidates, for: demand, rules) {
            assume(demand, on: index)
            return .place(table.ids[index])
        }
        let allowed = candidates.filter { rules.violation(on: $0) == nil && table.hasSlot($0, for: demand) }
        guard let plan = Preemption(need: need, priority: demand.reservation.priority).plan(among: allowed, table)
        else { return .wait }
        table.evict(plan.victims, on: plan.node)
        assume(demand, on: plan.node)
        return .preempt(table.ids[plan.node], victims: plan.victims)
    }

    /// The node for a VM that has a preference; nil if it fits nowhere. Nothing is assumed.
    ///
    /// The preference yields to the VM's own strategy, and to a node that breaks fewer of its group rules.
    package func choose(for demand: Demand, preferring preferred: NodeID) -> NodeID? {
        var trial = self
        let rules = groups.rules(for: demand)
        let own = trial.candidates(for: demand).filter { table.ids[$0] == preferred }
        switch trial.schedule(demand) {
        case .wait: return nil
        case .preempt(let node, _): return node
        case .place(let node):
            guard demand.reservation.placement?.strategy == nil, let fitting = best(of: own, for: demand, rules),
                let chosen = table.index[node], rules.penalty(on: fitting) <= rules.penalty(on: chosen)
            else { return node }
            return preferred
        }
    }

    /// Each node's verdict on a VM. Nothing is assumed.
    package func explain(_ demand: Demand) -> [NodeVerdict] {
        var trial = self
        let decision = trial.schedule(demand)
        let (filter, rules) = (NodeFilter(demand), groups.rules(for: demand))
        return table.members.enumerated().map { index, member in
            let (id, name) = (member.node.metadata.id, member.node.metadata.name)
            var reason =
                demand.refusal(of: id) ?? filter.refusal(of: member) ?? rules.violation(on: index)?.description
                ?? (table.hasSlot(index, for: demand) ? nil : "it has the maximum of \(Node.machineLimit) VMs")
                ?? demand.need.shortage(in: table.loads[index].free)
            guard case .preempt(id, _) = decision else {
                return NodeVerdict(node: name, reason: reason, chosen: decision == .place(id))
            }
            reason = reason.map { "\($0) until VMs of lower priority are preempted" }
            return NodeVerdict(node: name, reason: reason, chosen: true)
        }
    }

    private mutating func candidates(for demand: Demand) -> [Int] {
        let filter = NodeFilter(demand)
        if let pin = demand.boundTo ?? demand.pins.keys.min() {
            guard let index = table.index[pin], demand.refusal(of: pin) == nil,
                filter.refusal(of: table.members[index]) == nil
            else { return [] }
            return [index]
        }
        let passing = eligible[filter] ?? table.members.indices.filter { filter.refusal(of: table.members[$0]) == nil }
        eligible[filter] = passing
        return demand.excluded.isEmpty ? passing : passing.filter { demand.excluded[table.ids[$0]] == nil }
    }

    /// The node that fits and breaks the fewest preferred rules; among those, the one that the strategy ranks first.
    private func best(of candidates: [Int], for demand: Demand, _ rules: GroupRules) -> Int? {
        let (need, isNew, loads) = (demand.need, demand.boundTo == nil, table.loads)
        let strategy = demand.reservation.placement?.strategy ?? .mostAvailable
        let hasImage = table.holders(of: demand)
        var best = (index: -1, penalty: GroupRules.forbidden - 1, rank: -Double.infinity, score: -Double.infinity)
        for index in candidates {
            let penalty = rules.penalty(on: index)
            if penalty > best.penalty { continue }
            var (rank, score) = (0.0, loads[index].freeShare)
            switch strategy {
            case .mostAvailable, .manual: break
            case .leastAvailable: score = -score
            case .roundRobin: rank = -loads[index].lastPlaced
            case .lowestCost: rank = -loads[index].cost
            }
            if hasImage[index] { score += Self.imageBonus }
            if penalty == best.penalty, rank < best.rank || rank == best.rank && score <= best.score { continue }
            // Checked last, because few nodes get this far.
            guard need.fits(in: loads[index].free), !isNew || loads[index].machines < Node.machineLimit else {
                continue
            }
            best = (index, penalty, rank, score)
        }
        return best.index < 0 ? nil : best.index
    }

    private mutating func assume(_ demand: Demand, on index: Int) {
        table.reserve(demand, on: index)
        if demand.boundTo == nil { groups.add(demand.reservation, on: index) }
    }
}

extension Demand {
    /// What it has yet to reserve.
    var need: Resources {
        boundTo == nil ? reservation.resources : reservation.resources - reservation.resources.diskOnly
    }

    /// Why its pins and exclusions rule a node out.
    fileprivate func refusal(of node: NodeID) -> String? {
        if let boundTo { return boundTo == node ? nil : "the VM's disk is on another node" }
        return pins.filter { $0.key != node }.values.min() ?? excluded[node]
    }
}
