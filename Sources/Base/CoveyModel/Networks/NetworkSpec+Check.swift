extension NetworkSpec {
    /// The largest packets that an Ethernet with jumbo frames carries.
    private static let largestMTU = 9000
    /// The least that IPv4 hosts have to take (RFC 791),
    private static let smallestMTU = 576
    /// and IPv6 hosts (RFC 8200).
    private static let smallestMTU6 = 1280
    /// Rules in one policy.
    package static let ruleLimit = 64

    /// What no host can route to its machines: this host (RFC 1122), loopback, link-local, multicast and what is above.
    private static let unusable = ["0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3"].compactMap {
        AddressBlock($0)
    }

    /// Throws ``ErrorCode/invalid`` for what no network can be.
    package func check() throws(CoveyError) {
        try NetworkSpec.check(block)
        if let block6 { try NetworkSpec.check6(block6) }
        let least = block6 == nil ? NetworkSpec.smallestMTU : NetworkSpec.smallestMTU6
        guard (least...NetworkSpec.largestMTU).contains(mtu) else {
            throw CoveyError(
                .invalid, "an MTU of \(mtu) is out of range\(block6 == nil ? "" : " for IPv6")",
                remedy: "use --mtu \(least) to \(NetworkSpec.largestMTU)")
        }
        try egress.check()
        guard formerBlocks.isEmpty || isolated && !reachesHost else {
            throw CoveyError(
                .invalid, "the network of a stack's copy cannot reach the host or other networks",
                remedy: "omit --shared and --host-access")
        }
    }

    /// Throws ``ErrorCode/invalid`` for what no network's IPv4 block can be.
    package static func check(_ block: AddressBlock) throws(CoveyError) {
        switch block.address {
        case .v4: break
        case .v6:
            throw CoveyError(
                .invalid, "\(block) is not an IPv4 subnet", remedy: "use --block6 to add an IPv6 subnet")
        }
        guard (16...30).contains(block.length) else {
            throw CoveyError(
                .invalid, "a /\(block.length) subnet is too \(block.length < 16 ? "large" : "small") for a network",
                remedy: "use /16 to /30, such as 10.90.0.0/24")
        }
        if let taken = unusable.first(where: { $0.overlaps(block) }) {
            throw CoveyError(
                .invalid, "\(block) overlaps the reserved range \(taken)",
                remedy: "use a private subnet, such as 10.90.0.0/24")
        }
    }

    /// Throws ``ErrorCode/invalid`` for what no network's IPv6 block can be: other than a /64 of fd00::/8 (RFC 4193).
    package static func check6(_ block: AddressBlock) throws(CoveyError) {
        if case .v6(let first) = block.address, block.length == 64, first.high >> 56 == 0xFD { return }
        throw CoveyError(
            .invalid, "\(block) is not a unique local /64 subnet",
            remedy: "use a /64 in fd00::/8, or --block6 auto for a random one")
    }
}

extension EgressPolicy {
    /// Throws ``ErrorCode/invalid`` for too many rules, for `none`, which would be taken for a host name, and for a URL
    /// rule with a VM's name: traffic between VMs does not pass the egress proxy.
    package func check() throws(CoveyError) {
        guard !rules.contains(EgressRule(target: .name("none"))) else {
            throw CoveyError(.invalid, "\"none\" is not an egress policy", remedy: "to allow no egress, use closed")
        }
        if let rule = rules.first(where: { $0.http != nil && $0.namesVMs }) {
            throw CoveyError(
                .invalid, "the URL rule \(rule) cannot be enforced between VMs",
                remedy: "allow the VM's port instead, such as web.vm:80")
        }
        let count =
            if case .except(let denied, let allowed) = self { denied.count + allowed.count } else { rules.count }
        guard count > NetworkSpec.ruleLimit else { return }
        throw CoveyError(.invalid, "too many egress rules (\(count))", remedy: "use at most \(NetworkSpec.ruleLimit)")
    }
}
