/// Spares a node whose VMs all sleep most repairs of its networking, whose cost grows with their number.
struct RepairSkips {
    /// A fingerprint does not cover everything, such as sysctls.
    private static let most = 30

    private let fingerprint: Int?
    private var count = 0

    /// - Parameter fingerprint: The host's after a repair; nil allows no skip.
    init(fingerprint: Int? = nil) { self.fingerprint = fingerprint }

    mutating func allows(_ current: Int?) -> Bool {
        count += 1
        return count <= Self.most && current != nil && current == fingerprint
    }
}
