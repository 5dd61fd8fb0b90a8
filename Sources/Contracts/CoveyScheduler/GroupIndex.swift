internal import CoveyModel

/// Where the members of each group are. A VM is a member of every group that it names, also while it is stopped.
struct GroupIndex: Sendable {
    private struct Key: Hashable {
        let tenant: String
        let group: String
    }

    /// The node of each member.
    private struct Members {
        var all: [Int] = []
        /// By the widest domain in which a member's own required rule tolerates no other.
        var exclusive: [GroupRule.Domain: [Int]] = [:]
    }

    /// For each kind of domain, the domain of each node as a number below the number of nodes.
    private let domains: [[Int]]
    private var members: [Key: Members] = [:]

    init(_ view: ClusterView) {
        domains = GroupRule.Domain.allCases.map { domain in
            guard domain != .node else { return Array(view.members.indices) }
            // Nodes without the label share one domain, as nothing says that they are apart.
            var numbers: [String?: Int] = [:]
            return view.members.map { member in
                let value = member.node.metadata.labels[domain.rawValue]
                let number = numbers[value] ?? numbers.count
                numbers[value] = number
                return number
            }
        }
        for (node, member) in view.members.enumerated() {
            for reservation in member.reservations { add(reservation, on: node) }
        }
    }

    mutating func add(_ reservation: Reservation, on node: Int) {
        guard let placement = reservation.placement else { return }
        for group in placement.groups {
            let exclusive = placement.spread.filter { $0.group == group && $0.required }.map(\.domain).max()
            let key = Key(tenant: reservation.tenant, group: group)
            members[key, default: Members()].all.append(node)
            if let exclusive { members[key]?.exclusive[exclusive, default: []].append(node) }
        }
    }

    mutating func remove(_ reservation: Reservation, on node: Int) {
        guard let placement = reservation.placement else { return }
        for group in placement.groups {
            let key = Key(tenant: reservation.tenant, group: group)
            guard var found = members.removeValue(forKey: key) else { continue }
            if let index = found.all.firstIndex(of: node) { found.all.remove(at: index) }
            if let exclusive = placement.spread.filter({ $0.group == group && $0.required }).map(\.domain).max(),
                let index = found.exclusive[exclusive]?.firstIndex(of: node)
            {
                found.exclusive[exclusive]?.remove(at: index)
            }
            if !found.all.isEmpty { members[key] = found }
        }
    }

    /// The rules that apply to a VM: its own, and the required spread rules of its groups' other members.
    func rules(for demand: Demand) -> GroupRules {
        var rules = GroupRules()
        guard demand.boundTo == nil, let placement = demand.reservation.placement else { return rules }
        func others(_ group: String) -> Members {
            members[Key(tenant: demand.reservation.tenant, group: group)] ?? Members()
        }
        func add(_ rule: GroupRule, spreads: Bool, _ members: [Int]) {
            guard !members.isEmpty else { return }
            rules.add(rule, spreads: spreads, domainOf: domains[rule.domain.index], members: members)
        }
        for rule in placement.spread { add(rule, spreads: true, others(rule.group).all) }
        for rule in placement.colocate { add(rule, spreads: false, others(rule.group).all) }
        for group in placement.groups {
            for domain in GroupRule.Domain.allCases {
                let rule = GroupRule(group, domain: domain, required: true)
                if placement.spread.contains(rule) { continue }
                add(rule, spreads: true, others(group).exclusive[domain] ?? [])
            }
        }
        return rules
    }
}

/// The group rules of one VM, evaluated for every node.
struct GroupRules {
    /// The penalty of a node that breaks a required rule.
    static let forbidden = Int32.max

    struct Violation: CustomStringConvertible {
        let rule: GroupRule
        let spreads: Bool

        var description: String {
            let place = rule.domain == .node ? "it" : "its \(rule.domain.rawValue)"
            return "\(place) has \(spreads ? "a" : "no") VM of group \(rule.group)"
        }
    }

    /// By node; empty if no rule applies.
    private var penalties: [Int32] = []
    private var required: [(violation: Violation, domainOf: [Int], counts: [Int32])] = []

    /// The number of members that a node is too close to, plus one for each group that it is apart from.
    func penalty(on node: Int) -> Int32 { penalties.isEmpty ? 0 : penalties[node] }

    func violation(on node: Int) -> Violation? {
        required.first { ($0.counts[$0.domainOf[node]] > 0) == $0.violation.spreads }?.violation
    }

    fileprivate mutating func add(_ rule: GroupRule, spreads: Bool, domainOf: [Int], members: [Int]) {
        var counts = [Int32](repeating: 0, count: domainOf.count)
        for node in members { counts[domainOf[node]] += 1 }
        let (before, isRequired) = (penalties, rule.required)
        penalties = domainOf.indices.map { [counts] node in
            let (count, sum) = (counts[domainOf[node]], before.isEmpty ? 0 : before[node])
            let penalty = spreads ? count : count == 0 ? 1 : 0
            return sum == Self.forbidden || isRequired && penalty > 0 ? Self.forbidden : sum + penalty
        }
        if rule.required { required.append((Violation(rule: rule, spreads: spreads), domainOf, counts)) }
    }
}
