internal import CoveyModel

/// Finds the fewest preemptible VMs of lower priority whose CPUs and memory make room for a VM.
struct Preemption {
    struct Plan {
        let node: Int
        let victims: [MachineID]
        /// The highest priority among the victims.
        let priority: Int
    }

    let need: Resources
    let priority: Int

    /// The plan with the fewest victims, then with the least important ones; nil if there is none.
    func plan(among nodes: [Int], _ table: NodeTable) -> Plan? {
        guard priority > 0 else { return nil }
        return nodes.compactMap { plan(on: $0, table) }
            .min { ($0.victims.count, $0.priority, $0.node) < ($1.victims.count, $1.priority, $1.node) }
    }

    private func plan(on node: Int, _ table: NodeTable) -> Plan? {
        let running = table.members[node].reservations.filter(\.isRunning)
        let free = running.filter(\.isEvicted).reduce(table.loads[node].free) { $0 + $1.released }
        let candidates = running.filter { !$0.isEvicted && $0.placement?.preemptible == true && $0.priority < priority }
        guard let fewest = fewest(of: candidates, free) else { return nil }
        // The same number of victims may do with lower priorities.
        let chosen = Set(candidates.map(\.priority)).sorted().lazy
            .compactMap { ceiling in self.fewest(of: candidates.filter { $0.priority <= ceiling }, free) }
            .first { $0.count == fewest.count }
        let victims = chosen ?? fewest
        return Plan(node: node, victims: victims.map(\.machine).sorted(), priority: victims.map(\.priority).max() ?? 0)
    }

    /// A smallest sufficient subset, exactly: for each size and number of CPUs it keeps the one with the most memory.
    private func fewest(of candidates: [Reservation], _ free: Resources) -> [Reservation]? {
        guard need.fits(in: candidates.reduce(free) { $0 + $1.released }) else { return nil }
        // Larger VMs first, so that a short prefix bounds the size; the newest of equal ones loses the least work.
        let sorted = candidates.sorted {
            ($0.resources.memory, $0.resources.cpus, $0.machine) > ($1.resources.memory, $1.resources.cpus, $1.machine)
        }
        var (bound, sum) = (0, free)
        while !need.fits(in: sum) {
            sum += sorted[bound].released
            bound += 1
        }
        let missingCPUs = need.cpus > 0 ? max(need.cpus - free.cpus, 0) : 0
        if missingCPUs == 0 { return Array(sorted.prefix(bound)) }
        var subsets = [[Int: (free: Resources, members: [Int])]](repeating: [:], count: bound + 1)
        subsets[0][0] = (free, [])
        for (index, candidate) in sorted.enumerated() {
            for size in (0..<bound).reversed() {
                for (cpus, subset) in subsets[size].sorted(by: { $0.key < $1.key }) {
                    let (key, freed) = (
                        min(cpus + candidate.resources.cpus, missingCPUs), subset.free + candidate.released
                    )
                    if let known = subsets[size + 1][key], known.free.memory >= freed.memory { continue }
                    subsets[size + 1][key] = (freed, subset.members + [index])
                }
            }
        }
        return subsets.compactMap { $0[missingCPUs] }.first { need.fits(in: $0.free) }?.members.map { sorted[$0] }
    }
}

extension Reservation {
    /// What stopping the VM frees.
    fileprivate var released: Resources { resources - resources.diskOnly }
}
