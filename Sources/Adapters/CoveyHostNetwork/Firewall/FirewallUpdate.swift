internal import CoveyNetwork

/// One step of an update that changes only the elements and counters in which two plans differ.
enum FirewallUpdate: Equatable {
    case add(FirewallElement)
    case delete(FirewallElement)
    case addCounter(FirewallContents.Family, String)
    case deleteCounter(FirewallContents.Family, String)

    /// Empty if the plans have the same effect; nil if they differ in more than elements and counters.
    static func steps(from old: FirewallPlan, to new: FirewallPlan) -> [FirewallUpdate]? {
        var rest = old
        (rest.machines, rest.ports) = (new.machines, new.ports)
        rest.isolatedSleepers = new.isolatedSleepers
        guard rest == new, Set(old.ruled) == Set(new.ruled), old.diverting == new.diverting,
            old.peerChains == new.peerChains
        else { return nil }
        let (before, after) = (Set(old.machines.map(\.unnamed)), Set(new.machines.map(\.unnamed)))
        let (gone, added) = (before.subtracting(after), after.subtracting(before))
        // Rate limits are objects of their own, and addresses that names have opened are known only to the kernel.
        guard FirewallLimits(Array(gone) + added).objects.isEmpty, gone.allSatisfy(\.policy.shapes.isEmpty) else {
            return nil
        }
        func counters(of machines: Set<FirewallPlan.Machine>, except others: Set<FirewallPlan.Machine>)
            -> [(FirewallContents.Family, String)]
        {
            let kept = Set(others.map(\.number))
            return machines.filter { !kept.contains($0.number) }.flatMap { machine in
                FirewallContents.Family.allCases.map { ($0, machine.counter($0)) }
            }
        }
        var (had, has) = (Set(gone.flatMap(old.elements)), Set(added.flatMap(new.elements)))
        if old.ports != new.ports || old.isolatedSleepers != new.isolatedSleepers {
            had.formUnion(old.taplessElements)
            has.formUnion(new.taplessElements)
        }
        // An element refers to its counter, so it is deleted first and added last.
        var steps = had.subtracting(has).map(FirewallUpdate.delete)
        steps += counters(of: gone, except: added).map { .deleteCounter($0, $1) }
        steps += counters(of: added, except: gone).map { .addCounter($0, $1) }
        return steps + has.subtracting(had).map(FirewallUpdate.add)
    }
}

extension FirewallPlan.Machine {
    /// Without what changes when a VM is renamed, joins its bridge or gets another tap, which the firewall does not hold.
    fileprivate var unnamed: Self {
        var copy = self
        (copy.interface.name, copy.interface.isApart) = ("", false)
        copy.interface.isMultiQueue = false
        return copy
    }
}
