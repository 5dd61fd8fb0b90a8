/// The addresses from which a new network gets its IPv4 block.
package struct AddressPool: Hashable, Sendable {
    /// 10.83 to 10.127 and 172.20 to 172.31, which other software seldom uses.
    private static let builtIn: [AddressBlock] = {
        let tens: [UInt32] = (UInt32(83)...127).map { (octet: UInt32) -> UInt32 in 0x0A00_0000 | octet << 16 }
        let others: [UInt32] = (UInt32(20)...31).map { (octet: UInt32) -> UInt32 in 0xAC00_0000 | octet << 16 }
        return (tens + others).compactMap { AddressBlock(.v4(IPv4Address(bits: $0)), length: 16) }
    }()

    /// The IPv4 ranges to choose from, in this order; empty means the built-in ones.
    package var ranges: [AddressBlock]
    /// Where the host's routes lead beyond its own subnets, as a VPN's do.
    ///
    /// A network may lie inside such a route, because the kernel prefers the more specific route to its bridge.
    package var remoteRoutes: [AddressBlock]

    package init(ranges: [AddressBlock] = [], remoteRoutes: [AddressBlock] = []) {
        self.ranges = ranges
        self.remoteRoutes = remoteRoutes
    }

    /// A route that is at least as specific as the block's, and so would take its traffic; nil if there is none.
    package func route(conflictingWith block: AddressBlock) -> AddressBlock? {
        remoteRoutes.first { $0.length >= block.length && $0.overlaps(block) }
    }

    /// The first free block outside all routes, or else one inside the widest routes only. Nil if none is left.
    ///
    /// - Parameters:
    ///   - longest: The longest prefix that the block may have.
    ///   - taken: Blocks that it never overlaps.
    package func freeBlock(longest: Int, avoiding taken: [AddressBlock]) -> AddressBlock? {
        let lengths: [Int] = Set(remoteRoutes.map(\.length) + [0]).sorted()
        for ignored in lengths {
            let avoided: [AddressBlock] = taken + remoteRoutes.filter { $0.length > ignored }
            for range in ranges.isEmpty ? Self.builtIn : ranges {
                let near: [AddressBlock] = avoided.filter { $0.overlaps(range) }
                let found: AddressBlock? = Self.blocks(of: range, longest: longest).first { block in
                    !near.contains { $0.overlaps(block) } && route(conflictingWith: block) == nil
                }
                if let found { return found }
            }
        }
        return nil
    }

    /// A range of /16 or more is divided into /20 blocks, and a smaller one into /24 blocks.
    private static func blocks(of range: AddressBlock, longest: Int) -> [AddressBlock] {
        let length: Int = min(range.length <= 16 ? 20 : 24, longest)
        guard case .v4(let first) = range.address, length >= range.length else { return [] }
        let count: UInt32 = 1 << UInt32(length - range.length)
        let size: UInt32 = 1 << UInt32(32 - length)
        return (0..<count).compactMap { (index: UInt32) -> AddressBlock? in
            AddressBlock(.v4(IPv4Address(bits: first.bits + index * size)), length: length)
        }
    }
}
