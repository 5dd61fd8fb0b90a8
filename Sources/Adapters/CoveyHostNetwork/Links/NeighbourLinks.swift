internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem

/// A permanent entry of the ARP or IPv6 neighbour table. Source: rtnetlink(7) and linux/neighbour.h.
private struct Neighbour: Hashable {
    let link: Int32
    let address: IPAddress
    let mac: [UInt8]

    static let (new, delete, get): (UInt16, UInt16, UInt16) = (28, 29, 30)
    private static let (destination, linkAddress, permanent): (UInt16, UInt16, UInt16) = (1, 2, 0x80)
    private static let replace = NetlinkFlags(rawValue: 0x100)

    func message(_ type: UInt16) -> NetlinkMessage {
        let header: [UInt8] = [address.family, 0, 0, 0] + link.native + Self.permanent.native + [0, 0]
        let flags: NetlinkFlags = type == Self.new ? [.create, Self.replace, .acknowledge] : .acknowledge
        var message = NetlinkMessage(type: type, flags: flags, header: header)
        message.add(Self.destination, address.bytes)
        message.add(Self.linkAddress, mac)
        return message
    }

    static func read(_ answer: NetlinkAnswer) -> Neighbour? {
        let attributes = answer.attributes(after: 12)
        guard answer.type == new, answer.body.integer(at: 8, as: UInt16.self) == permanent,
            let family = answer.body.first, let link = answer.body.integer(at: 4, as: Int32.self),
            let mac = attributes.first(where: { $0.type == linkAddress }),
            let bytes = attributes.first(where: { $0.type == destination }),
            let address = IPAddress(family: family, bytes: bytes.value)
        else { return nil }
        return Neighbour(link: link, address: address, mac: Array(mac.value))
    }
}

extension HostLinks {
    /// Gives the bridges exactly the backends as permanent neighbours: the host's ARP does not cross the tunnels.
    mutating func ensureNeighbours(_ backends: [ClusterPorts.Backend], on bridges: [NetworkID: Int32]) throws {
        let wanted = Set(
            backends.compactMap { backend in
                bridges[backend.network].map { Neighbour(link: $0, address: backend.address, mac: backend.mac.bytes) }
            })
        let request = NetlinkMessage(type: Neighbour.get, flags: .dump, header: Array(repeating: 0, count: 12))
        let present = Set(try dump(request, "neighbours", Neighbour.read).filter { bridges.values.contains($0.link) })
        for entry in present.subtracting(wanted) { try perform(entry.message(Neighbour.delete), "\(entry.address)") }
        for entry in wanted.subtracting(present) { try perform(entry.message(Neighbour.new), "\(entry.address)") }
    }
}
