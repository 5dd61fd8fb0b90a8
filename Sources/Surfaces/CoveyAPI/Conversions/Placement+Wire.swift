package import CoveyModel
internal import SwiftProtobuf

extension PlacementStrategy: WireEnumeration {
    package var wire: Covey_V1_PlacementStrategy {
        switch self {
        case .mostAvailable: .mostAvailable
        case .leastAvailable: .leastAvailable
        case .roundRobin: .roundRobin
        case .lowestCost: .lowestCost
        case .manual: .manual
        }
    }
}

extension Covey_V1_Placement {
    /// The message of the options.
    package init(_ model: Placement) {
        self.init()
        if let name = model.node { node = name }
        if let id = model.nodeID { nodeID = id.description }
        nodeLabels = model.nodeLabels ?? [:]
        tolerations = model.tolerations
        strategy = model.strategy.wire
        spread = model.spread.map(\.description)
        colocate = model.colocate.map(\.description)
        if let value = model.priority { priority = Int64(value) }
        preemptible = model.preemptible
        onPartition = model.onPartition.wire
        if let interval = model.replicateMilliseconds { replicateMilliseconds = interval }
        if let limit = model.maxReplicaAgeMilliseconds { maxReplicaAgeMilliseconds = limit }
    }
}

extension Placement {
    /// The value of a message.
    package init(_ message: Covey_V1_Placement) throws(CoveyError) {
        func rule(_ text: String) throws(CoveyError) -> GroupRule {
            if let rule = GroupRule(text: text) { return rule }
            throw CoveyError(
                .invalid, "\"\(text)\" is not a valid group rule", remedy: "write GROUP[:node|rack|zone][,required]")
        }
        self.init()
        if message.hasNode { node = message.node }
        if message.hasNodeID { nodeID = try NodeID(wire: message.nodeID, "placement.node_id") }
        if !message.nodeLabels.isEmpty { nodeLabels = message.nodeLabels }
        tolerations = message.tolerations
        strategy = try PlacementStrategy.optional(message.strategy, "placement.strategy")
        spread = try message.spread.converted(rule)
        colocate = try message.colocate.converted(rule)
        if message.hasPriority { priority = try Int(wire: message.priority, "placement.priority") }
        preemptible = message.preemptible
        onPartition = try PartitionPolicy.optional(message.onPartition, "placement.on_partition")
        if message.hasReplicateMilliseconds { replicateMilliseconds = message.replicateMilliseconds }
        if message.hasMaxReplicaAgeMilliseconds { maxReplicaAgeMilliseconds = message.maxReplicaAgeMilliseconds }
    }
}

extension Covey_V1_NodeVerdict {
    /// The message of a verdict.
    package init(_ model: NodeVerdict) {
        self.init()
        node = model.node
        if let text = model.reason { reason = text }
        chosen = model.chosen
    }
}

extension NodeVerdict {
    /// The value of a message.
    package init(_ message: Covey_V1_NodeVerdict) {
        self.init(node: message.node, reason: message.hasReason ? message.reason : nil, chosen: message.chosen)
    }
}
