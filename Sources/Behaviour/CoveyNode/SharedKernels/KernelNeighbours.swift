internal import CoveyModel

/// The VMs of a node, as one that is about to start sees them.
struct KernelNeighbours: Sendable {
    let own: KernelTies
    let others: [KernelTies]
    /// Those that it is tied to.
    let group: [KernelTies]
    /// Those whose kernel it may join as a reader. A reader with a group joins none, since that would merge two groups.
    let leaders: [KernelTies]
    /// The readers without a group that would join its kernel.
    let followers: [KernelTies]

    init(_ own: KernelTies, among others: [KernelTies]) {
        self.own = own
        self.others = others
        let group = own.group(among: others)
        self.group = group
        leaders = group.isEmpty ? others.filter(own.follows) : []
        followers = others.filter { other in
            ([own] + group).contains(where: other.follows) && !([own] + others).contains { other.tie(to: $0) != nil }
        }
    }

    /// Those that may come to share a kernel that it boots. A reader expects the largest group that it could be joined by.
    var expected: [KernelTies] {
        let crowd = leaders.map { [$0] + $0.group(among: others) }.max { $0.memory < $1.memory } ?? group
        return crowd + followers.filter { follower in !crowd.contains { $0.id == follower.id } }
    }

    /// Those whose start must not overlap with its own.
    var rivals: Set<MachineID> {
        let touching: [KernelTies] = others.filter { own.sharesVolume(with: $0) || own.contested(with: $0) != nil }
        return Set((group + leaders + followers + touching).map(\.id))
    }
}

extension [KernelTies] {
    var memory: ByteCount { ByteCount(reduce(0) { $0 + $1.memory.bytes }) }
}
