internal import CoveyModel

/// Decides what enters and leaves the trash. It has no clock and does no I/O.
struct TrashPolicy: Sendable {
    /// When space is short, the lowest go first.
    enum Rank: Comparable, Sendable { case redundant, rootDisk, snapshot, volume }

    struct Item: Hashable, Sendable {
        let path: String
        let tenant: String
        let rank: Rank
        let at: Timestamp
        let size: ByteCount
        var isVolume: Bool = false
    }

    /// The free space on a node.
    enum Space: Sendable {
        case shared(ByteCount)
        /// Its volumes have a file system of their own.
        case apart(volumes: ByteCount, others: ByteCount)
    }

    enum Cause: Sendable { case time, limit, count, space }

    /// Of each rank. It bounds the work of every deletion, which looks for the layers that the entries use.
    static let mostEntriesPerTenant = 200
    /// The free space that the trash never takes from.
    static let leastFree = ByteCount.gibibytes(2)

    let time: Duration
    /// For each tenant.
    let limit: ByteCount

    /// - Parameter free: Nil if it is not known.
    func evictions(among items: [Item], free: Space?, at now: Timestamp) -> [(item: Item, cause: Cause)] {
        var evicted: [(item: Item, cause: Cause)] = []
        var kept: [Item] = []
        var bytes: [String: Int64] = [:]
        var counts: [String: [Rank: Int]] = [:]
        for item in items.sorted(by: { ($0.rank, $0.at, $0.path) > ($1.rank, $1.at, $1.path) }) {
            if item.at.advanced(by: time) <= now {
                evicted.append((item, .time))
            } else if bytes[item.tenant, default: 0] + item.size.bytes > limit.bytes {
                evicted.append((item, .limit))
            } else if counts[item.tenant]?[item.rank] == Self.mostEntriesPerTenant {
                evicted.append((item, .count))
            } else {
                bytes[item.tenant, default: 0] += item.size.bytes
                counts[item.tenant, default: [:]][item.rank, default: 0] += 1
                kept.append(item)
            }
        }
        func excess(of free: ByteCount, where isThere: (Item) -> Bool) -> [(item: Item, cause: Cause)] {
            var there: [Item] = kept.filter(isThere)
            var excess: [(item: Item, cause: Cause)] = []
            // The trash takes no more than it leaves, so that a copy of what it holds still fits.
            var left: Int64 = evicted.map(\.item).filter(isThere).reduce(free.bytes) { $0 + $1.size.bytes }
            var total: Int64 = there.reduce(0) { $0 + $1.size.bytes }
            while left < max(Self.leastFree.bytes, total), let lowest = there.popLast() {
                excess.append((lowest, .space))
                left += lowest.size.bytes
                total -= lowest.size.bytes
            }
            return excess
        }
        switch free {
        case nil: return evicted
        case .shared(let free): return evicted + excess(of: free) { _ in true }
        case .apart(let volumes, let others):
            return evicted + excess(of: others) { !$0.isVolume } + excess(of: volumes) { $0.isVolume }
        }
    }

    /// Why `new` entries would not all stay, for people; nil if they would.
    ///
    /// - Parameter sparesVolumes: Whether they may not push out a volume either.
    func obstacle(to new: [Item], beside items: [Item], sparesVolumes: Bool, free: Space?, at now: Timestamp)
        -> String?
    {
        let doomed = Set(evictions(among: items, free: free, at: now).map(\.item))
        let first = evictions(among: items + new, free: free, at: now).first { item, _ in
            new.contains(item) || sparesVolumes && item.rank == .volume && !doomed.contains(item)
        }
        return first.map { explain($0.cause) }
    }

    func explain(_ cause: Cause) -> String {
        switch cause {
        case .time: "its time is over"
        case .limit: "the tenant's trash would exceed trash.limit (\(limit.rounded))"
        case .count: "the tenant's trash has \(Self.mostEntriesPerTenant) entries of this kind"
        case .space: "the node has too little free space"
        }
    }
}
