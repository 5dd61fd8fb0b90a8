package import CoveyModel

/// Plans the migrations that even the nodes. Like the ``Scheduler``, it has no clock, randomness or I/O.
///
/// A VM moves at most once: if that breaks fewer of its preferred group rules, or else if it breaks no more and leaves
/// the target less loaded than the source was.
package struct Rebalancer: Sendable {
    package struct Move: Hashable, Sendable {
        package let machine: MachineID
        package let source: NodeID
        package let target: NodeID
    }

    private var view: ClusterView
    private var candidates: [MachineID: Demand]
    private let standbys: [MachineID: NodeID]

    /// - Parameters:
    ///   - candidates: The VMs that may move, as if they had no node.
    ///   - standbys: The node that each HA VM would fail over to.
    package init(_ view: ClusterView, candidates: [Demand], standbys: [MachineID: NodeID]) {
        self.view = view
        self.candidates = Dictionary(candidates.map { ($0.reservation.machine, $0) }) { first, _ in first }
        self.standbys = standbys
    }

    /// The next move, which is then assumed to have happened; nil if none helps.
    package mutating func next() -> Move? {
        let loads = NodeTable(view).loads
        let sources = view.members.indices.sorted { (loads[$0].freeShare, $0) < (loads[$1].freeShare, $1) }
        for evensLoad in [false, true] {
            for source in sources where view.members[source].isPresent {
                for held in view.members[source].reservations where evensLoad || held.placement?.groups.isEmpty == false
                {
                    let share = evensLoad ? loads[source].freeShare : nil
                    if let move = attempt(held.machine, from: source, freeShare: share) { return move }
                }
            }
        }
        return nil
    }

    /// - Parameter freeShare: That of the source; nil moves the VM only for its group rules.
    private mutating func attempt(_ id: MachineID, from source: Int, freeShare: Double?) -> Move? {
        guard var demand = candidates[id] else { return nil }
        let held = demand.reservation
        // The scheduler's preference for nodes with the image would keep an empty node empty.
        demand.reservation.image = nil
        demand.imageOwner = nil
        var without = view
        without.members[source].reservations.removeAll { $0.machine == id }
        let origin = view.members[source].node.metadata.id
        for node in [origin, standbys[id]].compactMap(\.self) { demand.excluded[node] = "it has the VM or its replica" }
        let rules = GroupIndex(without).rules(for: demand)
        let scheduler = Scheduler(without)
        while case var trial = scheduler, case .place(let node) = trial.schedule(demand),
            let target = view.members.firstIndex(where: { $0.node.metadata.id == node })
        {
            demand.excluded[node] = "it was tried"
            var after = without
            after.members[target].reservations.append(held)
            let gain = rules.penalty(on: source) - rules.penalty(on: target)
            let evens = freeShare.map { NodeTable(after).loads[target].freeShare > $0 } ?? false
            guard gain > 0 || gain == 0 && evens, isAllowed(after, held.tenant, on: target) else { continue }
            view = after
            candidates[id] = nil
            return Move(machine: id, source: origin, target: node)
        }
        return nil
    }

    private func isAllowed(_ after: ClusterView, _ tenant: String, on target: Int) -> Bool {
        let count = after.members[target].reservations.count { $0.tenant == tenant }
        return count <= view.vmsPerNode[tenant] ?? .max && unprotected(in: after).isSubset(of: unprotected(in: view))
    }

    /// The HA VMs whose standby would lack the room after the loss of their node.
    private func unprotected(in view: ClusterView) -> Set<MachineID> {
        let table = NodeTable(view)
        var found: Set<MachineID> = []
        for member in view.members {
            for (standby, group) in Dictionary(grouping: member.reservations, by: { standbys[$0.machine] }) {
                guard let index = standby.flatMap({ table.index[$0] }) else { continue }
                let need = group.reduce(Resources.zero) { $0 + $1.resources }
                if !need.fits(in: table.loads[index].free) { found.formUnion(group.map(\.machine)) }
            }
        }
        return found
    }
}
