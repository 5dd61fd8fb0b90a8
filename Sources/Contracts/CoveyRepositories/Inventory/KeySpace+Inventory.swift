internal import CoveyModel

extension KeySpace {
    /// The ids of a node's images and kernels, one per line.
    static func artifacts(_ node: NodeID) -> StoreKey { "node/\(node)/artifacts" }
    /// What a node's trash alone holds.
    static func trash(_ node: NodeID) -> StoreKey { "node/\(node)/trash" }

    /// The incarnation of a restored cluster, until its records have been corrected.
    static let restored: StoreKey = "meta/restored"
    static let reports: StoreKey = "restore/"
    /// The parts of a node's inventory.
    static func report(_ incarnation: String, _ node: NodeID) -> StoreKey {
        "restore/\(escaped(incarnation))/\(node)/items/"
    }
    static func report(_ incarnation: String, _ node: NodeID, from index: Int) -> StoreKey {
        "\(report(incarnation, node))\(padded(Int64(index), 10))"
    }
    /// Written after the last part.
    static func reported(_ incarnation: String, _ node: NodeID) -> StoreKey {
        "restore/\(escaped(incarnation))/\(node)/state"
    }

    /// The keys of all nodes.
    static let ofNodes: StoreKey = "node/"
    /// The node in a key below ``ofNodes``.
    static func owningNode(_ key: StoreKey) -> NodeID? {
        guard key.hasPrefix(ofNodes) else { return nil }
        return key.text.split(separator: "/").dropFirst().first.flatMap { NodeID(String($0)) }
    }

    /// Whether a key says which nodes there are and whom they trust, and not what they hold.
    static func isOfMembership(_ key: StoreKey) -> Bool {
        if let node = owningNode(key) {
            return [epoch, fenceTerms, auditHead, credentials].contains { $0(node) == key }
        }
        return key == cluster || key == format
            || [nodes, nodeName(""), trust, joinTokens, fencedNodes].contains(where: key.hasPrefix)
    }

    /// The shared images and kernels.
    static let shares: StoreKey = "shared/"

    /// Whether a key says who may read data. A backup store does, since schedules send disks to it.
    static func grantsAccess(_ key: StoreKey) -> Bool {
        let records = [ResourceKind.backupStore, .secret].flatMap { [resources($0, nil), names($0), owners($0)] }
        return ([access, shares, allBackupCredentials, vault] + records).contains(where: key.hasPrefix)
    }

    /// The key of the tenant, image or kernel that a key gives access to; nil if that always exists.
    static func subject(ofAccess key: StoreKey) -> StoreKey? {
        let parts = key.text.split(separator: "/")
        guard parts.count >= 3 else { return nil }
        if key.hasPrefix(shares) { return "owner/\(parts[1])/\(parts[2])" }
        let isBuiltIn = [nil, "\(Tenant.standard)"].contains { key.hasPrefix(access($0)) }
        return isBuiltIn ? nil : "\(tenants)\(parts[2])"
    }

    static let transfers: StoreKey = "transfer/"
    static func transfer(_ id: String) -> StoreKey { "transfer/\(escaped(id))" }
}
