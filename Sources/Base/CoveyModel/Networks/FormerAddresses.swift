// The VMs of a stack's copy also have their originals' addresses, which work only within their network.
extension NetworkSpec {
    /// The addresses at the same offset in the ``formerBlocks``, each with its prefix length.
    package func formerAddresses(of address: IPAddress) -> [(address: IPAddress, length: Int)] {
        formerBlocks.compactMap { former in moved(address, to: former).map { ($0, former.length) } }
    }

    /// The interface that has the offsets of another on this network, in the blocks of a copy.
    package func attachment(like original: NetworkAttachment, on copy: Network) -> NetworkAttachment {
        var attachment = NetworkAttachment(network: copy.metadata.name, networkID: copy.metadata.id)
        if case .v4(let four) = original.address.flatMap({ moved(.v4($0), to: copy.spec.block) }) {
            attachment.address = four
        }
        if let old = original.address6, let block = copy.spec.block6, case .v6(let six) = moved(.v6(old), to: block) {
            attachment.address6 = six
        }
        return attachment
    }

    /// Nil if the other block is of another IP version, or too small.
    private func moved(_ address: IPAddress, to other: AddressBlock) -> IPAddress? {
        switch (address, block.address, other.address) {
        case (.v4(let own), .v4(let first), .v4(let otherFirst)):
            let offset = own.bits &- first.bits
            let broadcast = UInt32.max >> UInt32(other.length)
            return offset < broadcast ? .v4(IPv4Address(bits: otherFirst.bits + offset)) : nil
        case (.v6(let own), _, .v6(let otherFirst)): return .v6(IPv6Address(high: otherFirst.high, low: own.low))
        case _: return nil
        }
    }
}
