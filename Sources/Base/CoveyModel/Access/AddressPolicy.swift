/// The addresses that a restricted tenant's VMs and pulls may reach: public ones, and those that an administrator allows.
package struct AddressPolicy: Hashable, Codable, Sendable {
    /// What is not on the internet: loopback, private, link-local, shared, multicast and reserved blocks, and the IPv6
    /// prefixes that embed IPv4 addresses.
    package static let privateBlocks = [
        "0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24",
        "192.168.0.0/16", "198.18.0.0/15", "224.0.0.0/3", "::/8", "2001::/32", "2002::/16", "fc00::/7", "fe80::/9",
        "ff00::/8",
    ].compactMap { AddressBlock($0) }

    /// The exceptions.
    package var allowed: [AddressBlock]

    /// A policy with exceptions.
    package init(allowed: [AddressBlock] = []) { self.allowed = allowed }

    /// Reads blocks and addresses, `all` or `none`. Errors: ``ErrorCode/invalid``.
    package init(texts: [String]) throws(CoveyError) {
        allowed = []
        for text in texts.flatMap({ $0 == "all" ? ["0.0.0.0/0", "::/0"] : $0 == "none" ? [] : [$0] }) {
            let single = IPAddress(text).flatMap {
                AddressBlock($0, length: text.utf8.contains(UInt8(ascii: ":")) ? 128 : 32)
            }
            guard let block = single ?? AddressBlock(text), allowed.count < 64 else {
                throw CoveyError(
                    .invalid, "\"\(text.prefix(64))\" is not an address block, or there are more than 64",
                    remedy: "write blocks such as 10.1.0.0/16, addresses, all or none")
            }
            if !allowed.contains(block) { allowed.append(block) }
        }
    }

    /// Whether an address may be reached from a host that has the addresses `local`.
    package func permits(_ address: IPAddress, local: [IPAddress] = []) -> Bool {
        allowed.contains { $0.contains(address) }
            || !local.contains(address) && !Self.privateBlocks.contains { $0.contains(address) }
    }
}
