/// Where a VM may run, and its claim to capacity.
package struct Placement: Hashable, Codable, Sendable {
    /// The valid priorities.
    package static let priorities = 0...1000
    /// The most labels, tolerations or group rules of one VM.
    package static let limit = 16

    /// The only node that may run it, as the user wrote it.
    package var node: String?
    /// The only node that may run it. The daemon sets it from ``node``, for shares, and outside a cluster.
    package var nodeID: NodeID?
    /// Labels that its node must have; nil is none.
    package var nodeLabels: [String: String]?
    /// Taints that do not keep it off a node.
    @EmptyWhenAbsent package var tolerations: [String] = []
    /// How to choose among the nodes that fit; nil is ``PlacementStrategy/mostAvailable``.
    package var strategy: PlacementStrategy?
    /// Groups whose members it avoids.
    @EmptyWhenAbsent package var spread: [GroupRule] = []
    /// Groups whose members it joins.
    @EmptyWhenAbsent package var colocate: [GroupRule] = []
    /// Higher priorities are placed first; nil is 0.
    package var priority: Int?
    /// Whether it may be stopped for a VM of higher priority.
    @FalseWhenAbsent package var preemptible = false
    /// What happens when its node is cut off; nil is ``PartitionPolicy/keep``.
    package var onPartition: PartitionPolicy?
    /// How often its disks are copied to another node; nil is never.
    package var replicateMilliseconds: Int64?
    /// The age of its replica beyond which it does not fail over; nil is any.
    package var maxReplicaAgeMilliseconds: Int64?

    /// The defaults.
    package init() {}

    /// These options; nil if they change nothing.
    package var unlessDefault: Placement? { self == Placement() ? nil : self }

    /// The groups that the VM is a member of.
    package var groups: [String] { Set((spread + colocate).map(\.group)).sorted() }

    /// What a clone, fork or snapshot inherits. A copy is created where its source is, so it has no node constraints.
    package var inherited: Placement? {
        var copy = Placement()
        (copy.priority, copy.preemptible) = (priority, preemptible)
        return copy.unlessDefault
    }

    /// Errors: ``ErrorCode/invalid`` naming the option.
    package func check() throws(CoveyError) {
        if let priority, !Self.priorities.contains(priority) {
            throw CoveyError(.invalid, "priority \(priority) is out of range", remedy: "use --priority 0 to 1000")
        }
        if strategy == .manual, node == nil {
            throw CoveyError(.invalid, "the manual strategy needs a node", remedy: "add --node NAME")
        }
        guard max(nodeLabels?.count ?? 0, tolerations.count, spread.count + colocate.count) <= Self.limit else {
            throw CoveyError(
                .invalid, "too many placement rules",
                remedy: "use at most \(Self.limit) each of node labels, tolerations and groups")
        }
        for taint in tolerations { try Names.checkLabel(taint, kind: "taint") }
        for rule in spread + colocate { try Names.checkLabel(rule.group, kind: "group") }
        for rule in spread {
            // Sharing a node implies sharing its rack and its zone.
            guard let other = colocate.first(where: { $0.group == rule.group && $0.domain <= rule.domain }) else {
                continue
            }
            throw CoveyError(
                .invalid, "--spread \(rule) contradicts --colocate \(other)", remedy: "omit one of them")
        }
    }
}

/// What happens to a VM whose node is cut off from the cluster.
package enum PartitionPolicy: String, Codable, Sendable, CaseIterable {
    /// It keeps running, and is never moved.
    case keep
    /// It is killed, and then restarted on another node.
    case stop
}

/// How the scheduler chooses among the nodes that fit.
package enum PlacementStrategy: String, Codable, Sendable, CaseIterable {
    /// The node with the largest free share of its capacity.
    case mostAvailable = "most-available"
    /// The node with the smallest free share, which packs VMs tightly.
    case leastAvailable = "least-available"
    /// The node that has gone longest without a new VM.
    case roundRobin = "round-robin"
    /// The node with the lowest `cost` label.
    case lowestCost = "lowest-cost"
    /// The node that the VM names.
    case manual
}

/// Affinity or anti-affinity to the VMs of a tenant that name the same group.
package struct GroupRule: Hashable, Codable, Sendable, CustomStringConvertible {
    /// What counts as the same place. Racks and zones are the values of the node labels `rack` and `zone`.
    package enum Domain: String, Codable, Sendable, CaseIterable, Comparable {
        case node, rack, zone

        /// The position in ``allCases``.
        package var index: Int {
            switch self {
            case .node: 0
            case .rack: 1
            case .zone: 2
            }
        }

        package static func < (a: Domain, b: Domain) -> Bool { a.index < b.index }
    }

    /// The group's name.
    package var group: String
    /// What counts as the same place.
    package var domain: Domain
    /// Whether the VM waits instead of breaking the rule.
    @FalseWhenAbsent package var required = false

    /// Creates a rule.
    package init(_ group: String, domain: Domain = .node, required: Bool = false) {
        self.group = group
        self.domain = domain
        self.required = required
    }

    /// Parses `GROUP[:node|rack|zone][,required]`; nil for anything else.
    package init?(text: String) {
        let words = text.split(separator: ",", omittingEmptySubsequences: false)
        let mode = words.count == 2 ? words[1].lowercased() : "preferred"
        let parts = words[0].split(separator: ":", omittingEmptySubsequences: false)
        guard words.count <= 2, parts.count <= 2, !parts[0].isEmpty, ["required", "preferred"].contains(mode),
            let domain = parts.count == 2 ? Domain(rawValue: parts[1].lowercased()) : .node
        else { return nil }
        self.init(String(parts[0]), domain: domain, required: mode == "required")
    }

    /// The text that ``init(text:)`` parses.
    package var description: String {
        group + (domain == .node ? "" : ":\(domain.rawValue)") + (required ? ",required" : "")
    }
}
