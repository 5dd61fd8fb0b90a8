internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import Glibc

/// An entry of a VXLAN device's forwarding table. The MAC address of zeros stands for broadcasts and unknown addresses.
private struct ForwardingEntry: Hashable {
    let link: Int32
    let mac: [UInt8]
    let node: [UInt8]

    // rtnetlink(7) and linux/neighbour.h.
    static let (new, delete, get): (UInt16, UInt16, UInt16) = (28, 29, 30)
    private static let (destination, linkAddress): (UInt16, UInt16) = (1, 2)
    private static let append = NetlinkFlags(rawValue: 0x800)

    /// `struct ndmsg` for AF_BRIDGE: permanent, and for the device itself rather than its bridge.
    static func header(_ link: Int32) -> [UInt8] { [7, 0, 0, 0] + link.native + UInt16(0xC0).native + [2, 0] }

    func message(_ type: UInt16) -> NetlinkMessage {
        let flags: NetlinkFlags = type == Self.new ? [.create, Self.append, .acknowledge] : .acknowledge
        var message = NetlinkMessage(type: type, flags: flags, header: Self.header(link))
        message.add(Self.linkAddress, mac)
        message.add(Self.destination, node)
        return message
    }

    /// Removes what the bridge has learnt about this address on the device's port.
    var bridgeRemoval: NetlinkMessage {
        let forMaster: UInt8 = 4
        let header = [7, 0, 0, 0] + link.native + [0, 0, forMaster, 0]
        var message = NetlinkMessage(type: Self.delete, flags: .acknowledge, header: header)
        message.add(Self.linkAddress, mac)
        return message
    }

    static func read(_ answer: NetlinkAnswer) -> ForwardingEntry? {
        let attributes = answer.attributes(after: 12)
        guard answer.type == new, let link = answer.body.integer(at: 4, as: Int32.self),
            let mac = attributes.first(where: { $0.type == linkAddress }),
            let node = attributes.first(where: { $0.type == destination })
        else { return nil }
        return ForwardingEntry(link: link, mac: Array(mac.value), node: Array(node.value))
    }
}

/// One VXLAN device for each network, on its bridge. It learns nothing: frames go only where the store says.
extension HostLinks {
    /// Removes the devices of networks that are no longer carried, and those with a former address of the node.
    mutating func removeTunnels(_ links: [HostLink], besides state: NetworkState) throws {
        let wanted = state.overlay == nil ? [] : state.networks.map { names.tunnel($0.id) }
        for link in links where names.isTunnel(link) {
            if !wanted.contains(link.name) || link.tunnelSource != state.overlay?.local.octets { try remove(link) }
        }
    }

    mutating func ensureTunnel(_ network: HostedNetwork, on bridge: Int32, _ overlay: Overlay) throws {
        let name = names.tunnel(network.id)
        var found = try links().first { $0.name == name }
        if found == nil {
            try perform(.newTunnel(name, network: network.id, from: overlay.local), name)
            found = try links().first { $0.name == name }
        }
        guard let link = found, names.isTunnel(link) else {
            throw CoveyError(
                .conflict, "the interface \(name) is not a tunnel", remedy: "delete it: ip link delete \(name)")
        }
        if link.master != bridge || !link.isUp || link.mtu != network.spec.mtu {
            if HostSetting.hasIPv6Tree, link.mtu >= 1280 {
                try HostSetting("net/ipv6/conf/\(name)/disable_ipv6").set("1")
            }
            try perform(.change(link.index, LinkChange(mtu: network.spec.mtu, master: bridge, isUp: true)), name)
        }
        let wanted = Set(
            overlay.remotes.filter { $0.network == network.id && $0.node.isVersion6 == overlay.local.isVersion6 }
                .flatMap { remote in
                    [remote.mac.bytes, [0, 0, 0, 0, 0, 0]].map {
                        ForwardingEntry(link: link.index, mac: $0, node: remote.node.octets)
                    }
                })
        let request = NetlinkMessage(type: ForwardingEntry.get, flags: .dump, header: [7] + repeatElement(0, count: 11))
        let present = Set(
            try dump(request, "forwarding entries", ForwardingEntry.read).filter { $0.link == link.index })
        for entry in present.subtracting(wanted) {
            try perform(entry.message(ForwardingEntry.delete), name)
            // The VM may have moved here, and the bridge would drop its frames until it sends one. Often there is no entry.
            try? perform(entry.bridgeRemoval, name)
        }
        for entry in wanted.subtracting(present) { try perform(entry.message(ForwardingEntry.new), name) }
    }
}

extension NetlinkMessage {
    /// The attributes are `IFLA_VXLAN_…` of linux/if_link.h. The VNI is the part of the id that also names the bridge.
    fileprivate static func newTunnel(_ name: String, network: NetworkID, from local: IPAddress) -> NetlinkMessage {
        let (id, learning, port): (UInt16, UInt16, UInt16) = (1, 7, 15)
        let source = local.isVersion6 ? LinkAttribute.vxlanLocal6 : LinkAttribute.vxlanLocal
        var message = NetlinkMessage(
            type: RouteType.newLink, flags: [.create, .exclusive, .acknowledge], header: linkHeader(index: 0))
        message.add(LinkAttribute.name, text: name)
        let settings = [
            (id, UInt32(network.low & 0xFF_FFFF).native), (source, local.octets),
            (learning, [0]), (port, Overlay.port.bigEndian.native),
        ].flatMap { NetlinkAttribute.encoded($0, $1) }
        message.add(
            LinkAttribute.information,
            nested: [
                (LinkAttribute.kind, Array("vxlan".utf8)), (LinkAttribute.data | NetlinkAttribute.nestedFlag, settings),
            ])
        return message
    }
}

extension IPAddress {
    fileprivate var octets: [UInt8] {
        switch self {
        case .v4(let address): address.bytes
        case .v6(let address): address.bytes
        }
    }
}
