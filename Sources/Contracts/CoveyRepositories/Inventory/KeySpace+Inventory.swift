internal import CoveyModel

extension KeySpace {
    /// The ids of a node's images and kernels, one per line.
    static func artifacts(_ node: NodeID) -> StoreKey { "node/\(node)/artifacts" }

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

    static let transfers: StoreKey = "transfer/"
    static func transfer(_ id: String) -> StoreKey { "transfer/\(escaped(id))" }
}
