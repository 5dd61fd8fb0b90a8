internal import CoveyModel

/// Reads the frames that matter to a sleeping VM. Source: RFC 826 (ARP), 791 (IPv4), 8200 (IPv6), 4861 (NDP), 9293 (TCP).
struct EthernetFrame {
    enum Content: Equatable {
        /// An ARP request or a neighbour solicitation.
        case question(about: IPAddress)
        /// A TCP segment that opens a connection or carries data.
        case connection(to: IPAddress)
        case other
    }

    private static let headerLength = 14
    private static let tcp: UInt8 = 6
    private static let icmp6: UInt8 = 58

    let bytes: [UInt8]

    /// Nil if it is cut off.
    init?(_ bytes: [UInt8]) {
        guard bytes.count >= Self.headerLength else { return nil }
        self.bytes = bytes
    }

    var destination: MACAddress { MACAddress(bits: number(0..<6)) }
    var source: MACAddress { MACAddress(bits: number(6..<12)) }

    var content: Content {
        switch number(12..<14) {
        case 0x0806 where bytes.count >= 42 && number(14..<22) == 0x0001_0800_0604_0001:
            // A sender without an address, or with this one, only checks whether it is free.
            let isProbe = number(28..<32) == 0 || bytes[28..<32] == bytes[38..<42]
            return isProbe ? .other : .question(about: address4(at: 38))
        case 0x0800 where bytes.count >= 34 && bytes[23] == Self.tcp && number(20..<22) & 0x1FFF == 0:
            let start = Self.headerLength + Int(bytes[14] & 0x0F) * 4
            return segment(start, end: Self.headerLength + Int(number(16..<18)), to: address4(at: 30))
        case 0x86DD where bytes.count >= 54 && bytes[20] == Self.tcp:
            return segment(54, end: 54 + Int(number(18..<20)), to: address6(at: 38))
        case 0x86DD where bytes.count >= 78 && bytes[20] == Self.icmp6 && bytes[54] == 135:
            return bytes[22..<38].allSatisfy { $0 == 0 } ? .other : .question(about: address6(at: 62))
        case _: return .other
        }
    }

    /// The reply to a ``Content/question(about:)``.
    func answer(_ mac: MACAddress) -> [UInt8] {
        let header = source.bytes + mac.bytes + bytes[12..<14]
        guard number(12..<14) == 0x86DD else {
            let sender = mac.bytes + bytes[38..<42]
            return header + bytes[14..<21] + [2] + sender + bytes[22..<32]
        }
        let target = Array(bytes[62..<78])
        let addresses = target + bytes[22..<38]
        // Solicited and overriding, with the target's link-layer address.
        var message: [UInt8] = [136, 0, 0, 0, 0x60, 0, 0, 0]
        message += target + [2, 1] + mac.bytes
        let length = UInt8(message.count)
        let sum = Self.checksum(addresses + [0, length, 0, Self.icmp6] + message)
        message[2] = UInt8(sum >> 8)
        message[3] = UInt8(sum & 0xFF)
        let start: [UInt8] = [0x60, 0, 0, 0, 0, length, Self.icmp6, 255]
        return header + start + addresses + message
    }

    private func segment(_ start: Int, end: Int, to address: IPAddress) -> Content {
        guard bytes.count >= start + 20 else { return .other }
        let flags = bytes[start + 13]
        let isReset = flags & 0x04 != 0
        let opens = flags & 0x12 == 0x02
        let hasData = end > start + Int(bytes[start + 12] >> 4) * 4
        return !isReset && (opens || hasData) ? .connection(to: address) : .other
    }

    private func number(_ range: Range<Int>) -> UInt64 { bytes[range].reduce(0) { $0 << 8 | UInt64($1) } }

    private func address4(at offset: Int) -> IPAddress { .v4(IPv4Address(bits: UInt32(number(offset..<offset + 4)))) }

    private func address6(at offset: Int) -> IPAddress {
        .v6(IPv6Address(high: number(offset..<offset + 8), low: number(offset + 8..<offset + 16)))
    }

    /// RFC 1071, for an even number of bytes.
    private static func checksum(_ bytes: [UInt8]) -> UInt16 {
        var sum: UInt32 = 0
        for index in stride(from: 0, to: bytes.count, by: 2) {
            sum += UInt32(bytes[index]) << 8 | UInt32(bytes[index + 1])
        }
        while sum > 0xFFFF { sum = sum & 0xFFFF + sum >> 16 }
        return ~UInt16(sum)
    }
}
