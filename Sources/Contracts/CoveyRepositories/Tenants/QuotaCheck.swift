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
    private var awaitsStorage = false
    private var isStorageRefusable = false

    init(_ tenant: String, quota: Amounts) { (self.tenant, self.quota) = (tenant, quota) }

    /// Whether the transaction has to be ordered with the tenant's others.
    var needsUsage: Bool { !change.values.isEmpty || !arrivals.isEmpty }

    mutating func note(from old: ChargedKey.Charge, to new: ChargedKey.Charge) {
        change.add(new.amounts)
        change.add(old.amounts, sign: -1)
        if new.awaitsStorage, !old.awaitsStorage { awaitsStorage = true }
        if new.isStorageRefusable { isStorageRefusable = true }
        if new.priority > old.priority { priority = max(priority, new.priority) }
        if let node = new.node, node != old.node, quota[.vmsPerNode] != nil { arrivals.append(node) }
    }

    /// Why a change that creates a VM could not be allowed even without any usage; nil if it could.
    var refusalWhenEmpty: CoveyError? {
        guard quota[.vmsPerNode] != 0 else {
            return refusal(.vmsPerNode, "has a vms-per-node quota of 0", "use another tenant")
        }
        return refusal(usage: [:], onNode: 0)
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
            if item == .storage, awaitsStorage, used >= limit {
                return refusal(item, "has used up its storage quota: \(limits)", "delete images, snapshots or tasks")
            }
            if item != .storage || isStorageRefusable, wanted > 0, wanted > limit - used {
                return refusal(
                    item, "would exceed its \(item.option) quota: \(limits), requested \(item.text(wanted))",
                    wanted > limit ? "ask for less" : "delete what is not needed (stopped VMs count)")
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
