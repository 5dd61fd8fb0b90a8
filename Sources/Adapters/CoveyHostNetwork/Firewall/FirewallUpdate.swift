internal import CoveyNetwork

/// Writes the script for `nft` that changes only the elements and counters in which two plans differ.
enum FirewallUpdate {
    /// Empty if the plans have the same effect; nil if they differ in more than elements and counters.
    static func script(from old: FirewallPlan, to new: FirewallPlan) -> String? {
        var rest = old
        (rest.machines, rest.ports) = (new.machines, new.ports)
        guard rest == new, Set(old.ruled) == Set(new.ruled), old.diverting == new.diverting else { return nil }
        let (before, after) = (Set(old.machines.map(\.unnamed)), Set(new.machines.map(\.unnamed)))
        let (gone, added) = (before.subtracting(after), after.subtracting(before))
        // Rate limits are objects of their own, and addresses that names have opened are known only to the kernel.
        guard FirewallLimits(Array(gone) + added).objects.isEmpty, gone.allSatisfy(\.policy.shapes.isEmpty) else {
            return nil
        }
        let table = new.names.table
        func counters(_ verb: String, of machines: Set<FirewallPlan.Machine>, except others: Set<FirewallPlan.Machine>)
            -> [String]
        {
            let kept = Set(others.map(\.number))
            return machines.filter { !kept.contains($0.number) }.flatMap { machine in
                FirewallContents.Family.allCases.map {
                    "\(verb) counter \($0.rawValue) \(table) \(machine.counter($0))"
                }
            }
        }
        var (had, has) = (Set(gone.flatMap(old.elements)), Set(added.flatMap(new.elements)))
        if old.ports != new.ports { (had, has) = (had.union(old.portElements), has.union(new.portElements)) }
        // An element refers to its counter, so it is deleted first and added last.
        var lines = had.subtracting(has).map { "delete element \($0.family.rawValue) \(table) \($0.set) { \($0.key) }" }
        lines += counters("delete", of: gone, except: added) + counters("add", of: added, except: gone)
        lines += has.subtracting(had).map { "add element \($0.family.rawValue) \(table) \($0.set) { \($0.text) }" }
        return lines.map { "\($0)\n" }.joined()
    }
}

extension FirewallPlan.Machine {
    /// Without what changes when a VM is renamed or joins its bridge, which the firewall does not hold.
    fileprivate var unnamed: Self {
        var copy = self
        (copy.interface.name, copy.interface.isApart) = ("", false)
        return copy
    }
}
