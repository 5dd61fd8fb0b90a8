internal import CoveyModel

/// Decides what leaves the trash. It has no clock and does no I/O.
struct TrashPolicy: Sendable {
    struct Item: Hashable, Sendable {
        let path: String
        let tenant: String
        let at: Timestamp
        let size: ByteCount
    }

    /// Bounds the work of every deletion, which looks for the layers that the entries use.
    static let mostEntriesPerTenant = 200
    /// The free space that the trash never takes from.
    static let leastFree = ByteCount.gibibytes(2)

    let time: Duration
    /// For each tenant.
    let limit: ByteCount

    /// - Parameter free: The free space on the disk; nil if it is not known.
    func evictions(among items: [Item], free: ByteCount?, at now: Timestamp) -> [Item] {
        var evicted: [Item] = []
        var kept: [Item] = []
        var used: [String: (bytes: Int64, count: Int)] = [:]
        for item in items.sorted(by: { ($0.at, $0.path) > ($1.at, $1.path) }) {
            let before = used[item.tenant] ?? (0, 0)
            if item.at.advanced(by: time) <= now || before.count >= Self.mostEntriesPerTenant
                || before.bytes + item.size.bytes > limit.bytes
            {
                evicted.append(item)
            } else {
                used[item.tenant] = (before.bytes + item.size.bytes, before.count + 1)
                kept.append(item)
            }
        }
        guard let free else { return evicted }
        // The trash takes no more than it leaves, so that a copy of what it holds still fits.
        var left = evicted.reduce(free.bytes) { $0 + $1.size.bytes }
        var total = kept.reduce(0) { $0 + $1.size.bytes }
        while left < max(Self.leastFree.bytes, total), let oldest = kept.popLast() {
            evicted.append(oldest)
            left += oldest.size.bytes
            total -= oldest.size.bytes
        }
        return evicted
    }
}
