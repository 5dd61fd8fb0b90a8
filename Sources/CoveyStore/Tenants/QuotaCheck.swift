internal import CoveyModel

/// What one transaction changes of a tenant's usage, and whether its quota allows that.
struct QuotaCheck: Sendable {
    private let tenant: String
    private let quota: Amounts
    private(set) var change: Amounts = [:]
    /// The nodes that get a VM.
    private(set) var arrivals: [NodeID] = []
    /// The highest priority that a VM is created with or raised to.
    private var priority = 0

    init(_ tenant: String, quota: Amounts) { (self.tenant, self.quota) = (tenant, quota) }

    /// Whether the transaction has to be ordered with the tenant's others.
    var needsUsage: Bool { !change.values.isEmpty || !arrivals.isEmpty }

    mutating func note(from old: ChargedKey.Charge, to new: ChargedKey.Charge) {
        change.add(new.amounts)
        change.add(old.amounts, sign: -1)
        if new.priority > old.priority { priority = max(priority, new.priority) }
        if let node = new.node, node != old.node, quota[.vmsPerNode] != nil { arrivals.append(node) }
    }

    /// Nil if it is allowed. What only shrinks always is.
    ///
    /// - Parameter onNode: The most VMs that the tenant has on one of ``arrivals``.
    func refusal(usage: Amounts, onNode: Int) -> CoveyError? {
        if let limit = quota[.priority], priority > limit {
            return refusal(
                .priority, "may use a priority of at most \(limit), not \(priority)", "choose a lower --priority")
        }
        for item in QuotaItem.allCases where item.isCounted {
            guard let limit = quota[item] else { continue }
            let (used, wanted) = (usage[item] ?? 0, change[item] ?? 0)
            let limits = "limit \(item.text(limit)), in use \(item.text(used))"
            // The size of an image or a snapshot is known only once it exists.
            if item == .storage, used >= limit, change[.images] ?? 0 > 0 || change[.snapshots] ?? 0 > 0 {
                return refusal(item, "has used up its storage quota: \(limits)", "delete images or snapshots")
            }
            if item != .storage, wanted > 0, wanted > limit - used {
                return refusal(
                    item, "would exceed its \(item.option) quota: \(limits), requested \(item.text(wanted))",
                    "delete what is not needed (stopped VMs count)")
            }
        }
        guard let limit = quota[.vmsPerNode], !arrivals.isEmpty, onNode >= limit else { return nil }
        return refusal(
            .vmsPerNode, "would exceed its vms-per-node quota: limit \(limit), in use \(onNode), requested 1",
            "use another node")
    }

    private func refusal(_ item: QuotaItem, _ problem: String, _ remedy: String) -> CoveyError {
        CoveyError(
            .exhausted, "tenant \(tenant) \(problem)",
            remedy: "\(remedy), or raise the limit: covey quota set \(tenant) --\(item.option) N",
            resource: ResourceReference("tenant", tenant), retryable: false)
    }
}
