import CoveyModel
import CoveyScheduler
import CoveyTesting
import Testing

/// Random clusters and queues, judged by a check that shares no code with the scheduler.
@Suite struct SchedulerPropertyTests {
    private struct Scenario {
        var members: [ClusterView.Member] = []
        var demands: [Demand] = []

        init(seed: UInt64) {
            var random = SeededGenerator(seed: seed)
            func pick(_ range: ClosedRange<Int>) -> Int { .random(in: range, using: &random) }
            for number in 1...pick(1...6) {
                let labels = ["rack": "r\(pick(1...3))", "zone": "z\(pick(1...2))", "cost": "\(pick(1...3))"]
                var new = member(number, cpus: pick(4...12), gibibytes: Int64(pick(4...12)), labels: labels)
                new.isPresent = pick(0...9) > 0
                new.node.spec.cordoned = pick(0...9) == 0
                new.node.spec.taints = pick(0...4) == 0 ? ["gpu"] : []
                members.append(new)
            }
            for number in 1...40 {
                let rule = GroupRule(
                    "g\(pick(1...3))", domain: GroupRule.Domain.allCases[pick(0...2)], required: pick(0...1) == 0)
                let machine = vm(number, cpus: pick(1...4), gibibytes: Int64(pick(1...4))) { placement in
                    placement.priority = pick(0...3)
                    placement.preemptible = pick(0...3) > 0
                    placement.strategy = PlacementStrategy.allCases[pick(0...3)]
                    placement.tolerations = pick(0...1) == 0 ? ["gpu"] : []
                    placement.nodeLabels = pick(0...5) == 0 ? ["zone": "z1"] : nil
                    if pick(0...3) == 0 {
                        placement.spread = [rule]
                    } else if pick(0...5) == 0 {
                        placement.colocate = [rule]
                    }
                }
                demands.append(Demand(machine))
            }
        }
    }

    private func hasRoom(_ member: ClusterView.Member, for machine: Reservation, without gone: [MachineID] = []) -> Bool
    {
        let all = member.reservations.filter { !gone.contains($0.machine) }.map(\.resources) + [machine.resources]
        return all.map(\.cpus).reduce(0, +) <= member.node.status.cpus
            && all.map(\.memory.bytes).reduce(0, +) <= member.node.status.memory.bytes
    }

    private func allows(_ member: ClusterView.Member, _ machine: Reservation, _ all: [ClusterView.Member]) -> Bool {
        let (node, own) = (member.node, machine.placement ?? Placement())
        func isNear(_ other: Node, _ rule: GroupRule) -> Bool {
            rule.domain == .node
                ? other == node
                : other.metadata.labels[rule.domain.rawValue] == node.metadata.labels[rule.domain.rawValue]
        }
        func names(_ placement: Placement, _ rule: GroupRule) -> Bool {
            (placement.spread + placement.colocate).contains { $0.group == rule.group }
        }
        let others = all.flatMap { host in
            host.reservations.map { (node: host.node, rules: $0.placement ?? Placement()) }
        }
        for other in others {
            let rules = own.spread.filter { names(other.rules, $0) } + other.rules.spread.filter { names(own, $0) }
            if rules.contains(where: { $0.required && isNear(other.node, $0) }) { return false }
        }
        for rule in own.colocate where rule.required {
            let group = others.filter { names($0.rules, rule) }
            if !group.isEmpty, !group.contains(where: { isNear($0.node, rule) }) { return false }
        }
        return member.isPresent && !node.spec.cordoned && node.spec.taints.allSatisfy(own.tolerations.contains)
            && (own.nodeLabels ?? [:]).allSatisfy { node.metadata.labels[$0] == $1 }
    }

    /// The size of the smallest set of victims on any node, by trying all sets; nil if there is none.
    private func fewestVictims(for machine: Reservation, _ members: [ClusterView.Member]) -> Int? {
        var sizes: [Int] = []
        for member in members where allows(member, machine, members) {
            let lower: [Reservation] = member.reservations.filter {
                $0.isRunning && $0.placement?.preemptible == true && $0.priority < machine.priority
            }
            let subsets: [[MachineID]] = lower.reduce([[]]) { sets, next in sets + sets.map { $0 + [next.machine] } }
            sizes += subsets.filter { hasRoom(member, for: machine, without: $0) }.map(\.count)
        }
        return sizes.min()
    }

    @Test("no node is overcommitted, no hard rule is broken, nobody waits needlessly, and victims are few and lower")
    func decisions() throws {
        var seen = (placed: 0, preempted: 0, waiting: 0)
        for round in 0..<UInt64(150) {
            let scenario = Scenario(seed: TestSeed.value &+ round)
            let note: Comment = "COVEY_SEED=\(TestSeed.value), round \(round)"
            var members = scenario.members
            for demand in scenario.demands {
                let machine = demand.reservation
                var scheduler = Scheduler(ClusterView(members: members))
                var (target, victims): (NodeID?, [MachineID]) = (nil, [])
                switch scheduler.schedule(demand) {
                case .place(let node): target = node
                case .preempt(let node, let chosen): (target, victims) = (node, chosen)
                case .wait: break
                }
                try #require(fewestVictims(for: machine, members) == target.map { _ in victims.count }, note)
                guard let index = members.firstIndex(where: { $0.node.metadata.id == target }) else {
                    seen.waiting += 1
                    continue
                }
                try #require(allows(members[index], machine, members), note)
                try #require(hasRoom(members[index], for: machine, without: victims), note)
                for victim in victims {
                    let place = try #require(members[index].reservations.firstIndex { $0.machine == victim }, note)
                    let held = members[index].reservations[place]
                    try #require(held.priority < machine.priority && held.placement?.preemptible == true, note)
                    members[index].reservations[place].resources = held.resources.diskOnly
                }
                members[index].reservations.append(machine)
                if victims.isEmpty { seen.placed += 1 } else { seen.preempted += 1 }
            }
        }
        #expect(min(seen.placed, seen.preempted, seen.waiting) > 50, "\(seen)")
    }

    @Test("one pass over a queue is deterministic, and decides as a new scheduler for each VM would")
    func pass() throws {
        for round in 0..<UInt64(100) {
            let scenario = Scenario(seed: TestSeed.value &+ round)
            let note: Comment = "COVEY_SEED=\(TestSeed.value), round \(round)"
            var members = scenario.members
            var scheduler = Scheduler(ClusterView(members: members))
            #expect(Scheduler.ordered(scenario.demands) == Scheduler.ordered(scenario.demands.reversed()), note)
            for var demand in scenario.demands {
                demand.reservation.placement?.preemptible = false
                var fresh = Scheduler(ClusterView(members: members))
                let decision = scheduler.schedule(demand)
                try #require(decision == fresh.schedule(demand), note)
                guard let index = members.firstIndex(where: { decision == .place($0.node.metadata.id) }) else {
                    continue
                }
                members[index].reservations.append(demand.reservation)
            }
        }
    }
}
