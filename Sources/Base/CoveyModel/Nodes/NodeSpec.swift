/// What the operator and the cluster have set for a node.
package struct NodeSpec: Hashable, Codable, Sendable {
    /// Whether the scheduler places no new VMs on it.
    @FalseWhenAbsent package var cordoned = false
    /// Keep VMs off it, unless they tolerate every one.
    @EmptyWhenAbsent package var taints: [String] = []
    /// Bounds its reservations; nil admits everything.
    package var overcommit: Overcommit?
    /// Whether the cluster has chosen it as a voter.
    @FalseWhenAbsent package var voter = false

    /// The defaults.
    package init() {}
}

/// How many times a node's CPUs, memory and disk may be reserved. Nil is unlimited.
package struct Overcommit: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The policy that a node gets when it enters a cluster without one. vCPUs are mostly idle and disks are sparse.
    package static let clusterDefault = Overcommit(cpu: 8, memory: 1, disk: 20)

    /// Virtual CPUs per host CPU.
    package var cpu: Double?
    /// Guest memory per host memory.
    package var memory: Double?
    /// Disk sizes per size of the file system that holds them.
    package var disk: Double?

    /// Creates a policy.
    package init(cpu: Double? = nil, memory: Double? = nil, disk: Double? = nil) {
        self.cpu = cpu
        self.memory = memory
        self.disk = disk
    }

    /// This policy with changes such as `cpu=4,memory=1.5,disk=none`, or `none` for all three.
    /// Errors: ``ErrorCode/invalid``.
    package func applying(_ text: String) throws(CoveyError) -> Overcommit {
        if text.lowercased() == "none" { return Overcommit() }
        let invalid = CoveyError(
            .invalid, "\"\(text)\" is not a valid overcommit policy",
            remedy: "write cpu=N,memory=N,disk=N with ratios from 0.001 to 1000 or none, such as cpu=4,memory=1.5")
        var result = self
        for part in text.lowercased().split(separator: ",", omittingEmptySubsequences: false) {
            let pair = part.filter { $0 != " " }.split(separator: "=", omittingEmptySubsequences: false)
            guard pair.count == 2 else { throw invalid }
            let ratio = Double(pair[1])
            guard ratio.map({ (0.001...1000).contains($0) }) ?? (pair[1] == "none") else { throw invalid }
            switch pair[0] {
            case "cpu", "cpus": result.cpu = ratio
            case "memory": result.memory = ratio
            case "disk": result.disk = ratio
            case _: throw invalid
            }
        }
        return result
    }

    /// The text that ``applying(_:)`` parses.
    package var description: String {
        [("cpu", cpu), ("memory", memory), ("disk", disk)].map { "\($0)=\($1.map { "\($0)" } ?? "none")" }
            .joined(separator: ",")
    }
}

/// A change of a node's labels and spec.
package struct NodeChange: Hashable, Sendable {
    /// Labels to set.
    package var labels: [String: String] = [:]
    /// Labels to remove.
    package var removedLabels: [String] = []
    /// Taints to add.
    package var taints: [String] = []
    /// Taints to remove.
    package var removedTaints: [String] = []
    /// Changes of the policy, as ``Overcommit/applying(_:)`` takes them; nil keeps it.
    package var overcommit: String?
    /// Nil keeps it.
    package var cordoned: Bool?

    /// A change of nothing.
    package init() {}

    /// Errors: ``ErrorCode/invalid``.
    package func apply(to node: inout Node) throws(CoveyError) {
        if let cost = labels[Node.costLabel], Double(cost)?.isFinite != true {
            throw CoveyError(
                .invalid, "the cost \"\(cost)\" is not a number", remedy: "write it as cost=2 or cost=0.35")
        }
        for taint in taints { try Names.checkLabel(taint, kind: "taint") }
        for key in removedLabels { node.metadata.labels[key] = nil }
        node.metadata.labels.merge(labels) { $1 }
        node.spec.taints = Set(node.spec.taints).subtracting(removedTaints).union(taints).sorted()
        guard node.spec.taints.count <= Placement.limit else {
            throw CoveyError(.invalid, "too many taints", remedy: "use at most \(Placement.limit)")
        }
        if let cordoned { node.spec.cordoned = cordoned }
        if let overcommit { node.spec.overcommit = try (node.spec.overcommit ?? Overcommit()).applying(overcommit) }
    }
}

extension Node {
    /// The label that ``PlacementStrategy/lowestCost`` compares.
    package static let costLabel = "cost"
    /// The most VMs on one node: each has a uid of its own.
    package static let machineLimit = 4096

    /// What its VMs may reserve in total.
    package var capacity: Resources {
        var capacity = Resources.unlimited
        guard let policy = spec.overcommit else { return capacity }
        func scaled(_ amount: Int64, _ ratio: Double) -> Int64 { Int64(min(Double(amount) * ratio, 0x1p60)) }
        if let ratio = policy.cpu { capacity.cpus = Int(scaled(Int64(status.cpus), ratio)) }
        if let ratio = policy.memory { capacity.memory = ByteCount(scaled(status.memory.bytes, ratio)) }
        if let ratio = policy.disk, let disk = status.disk { capacity.disk = ByteCount(scaled(disk.bytes, ratio)) }
        return capacity
    }
}
