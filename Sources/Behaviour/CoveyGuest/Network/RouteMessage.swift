internal import CoveyModel
internal import CoveySystem

/// A message to the kernel about links, addresses and routes. Source: rtnetlink(7), `linux/rtnetlink.h`.
struct RouteMessage: Equatable {
    /// What is done, with the kernel's numbers.
    enum Kind: UInt16 {
        case setLink = 16
        case getLink = 18
        case addAddress = 20
        case removeAddress = 21
        case getAddress = 22
        case addRoute = 24
        case removeRoute = 25
    }

    /// The metric of the first interface's default route; the next ones have the numbers after it.
    static let metric: UInt32 = 100

    private static let up: UInt32 = 1
    private static let noDuplicateCheck: UInt8 = 0x02
    private static let mainTable: UInt8 = 254
    private static let setAtBoot: UInt8 = 3
    private static let unicast: UInt8 = 1

    let kind: Kind
    fileprivate(set) var netlink: NetlinkMessage

    private init(_ kind: Kind, _ flags: NetlinkFlags, _ header: [UInt8]) {
        self.kind = kind
        netlink = NetlinkMessage(type: kind.rawValue, flags: flags, header: header)
    }

    /// Asks for all links.
    static let links = RouteMessage(.getLink, [.dump], [UInt8](repeating: 0, count: 16))

    /// Asks for all addresses.
    static let addresses = RouteMessage(.getAddress, [.dump], [UInt8](repeating: 0, count: 8))

    /// Switches a link on or off, and gives it a length of packets where one is named.
    static func link(_ index: UInt32, isUp: Bool, mtu: Int? = nil) -> RouteMessage {
        var body: [UInt8] = [0, 0, 0, 0]
        body += index.native
        body += (isUp ? up : 0).native
        body += up.native
        var message = RouteMessage(.setLink, [.acknowledge], body)
        if let mtu { message.netlink.add(4, UInt32(clamping: mtu)) }
        return message
    }

    /// Changes a link's address alone.
    static func address(_ mac: MACAddress, of index: UInt32) -> RouteMessage {
        var body: [UInt8] = [0, 0, 0, 0]
        body += index.native
        body += UInt32(0).native
        body += UInt32(0).native
        var message = RouteMessage(.setLink, [.acknowledge], body)
        message.netlink.add(1, mac.bytes)
        return message
    }

    /// Moves a link to a process's network namespace (`IFLA_NET_NS_PID`). The kernel fills in a `%d` of the name.
    static func move(_ index: UInt32, toNamespaceOf process: Int32, named name: String) -> RouteMessage {
        var message = link(index, isUp: false)
        message.netlink.add(19, process)
        message.netlink.add(3, text: name)
        return message
    }

    /// Gives a link an address; one that it has stays. Covey gives each away once, so that nobody need be asked for it.
    static func add(_ address: LinkAddress, to index: UInt32) -> RouteMessage {
        address.message(.addAddress, [.acknowledge, .replace, .create], index)
    }

    /// Takes an address away from a link.
    static func remove(_ address: LinkAddress, from index: UInt32) -> RouteMessage {
        address.message(.removeAddress, [.acknowledge], index)
    }

    /// Sends what no link reaches through a gateway.
    static func addDefault(_ gateway: IPAddress, by index: UInt32, metric: UInt32) -> RouteMessage {
        defaultRoute(.addRoute, [.acknowledge, .replace, .create], gateway, index, metric)
    }

    /// Ends ``addDefault(_:by:metric:)``.
    static func removeDefault(_ gateway: IPAddress, by index: UInt32, metric: UInt32) -> RouteMessage {
        defaultRoute(.removeRoute, [.acknowledge], gateway, index, metric)
    }

    private static func defaultRoute(
        _ kind: Kind, _ flags: NetlinkFlags, _ gateway: IPAddress, _ index: UInt32, _ metric: UInt32
    ) -> RouteMessage {
        var message = RouteMessage(
            kind, flags, [gateway.family, 0, 0, 0, mainTable, setAtBoot, 0, unicast, 0, 0, 0, 0])
        message.netlink.add(5, gateway.octets)
        message.netlink.add(6, metric)
        message.netlink.add(4, index)
        return message
    }

    /// An address as a link has it.
    struct LinkAddress: Hashable {
        var address: IPAddress
        var prefix: UInt8

        fileprivate func message(_ kind: Kind, _ flags: NetlinkFlags, _ index: UInt32) -> RouteMessage {
            let marks: UInt8 =
                switch address {
                case .v4: 0
                case .v6: RouteMessage.noDuplicateCheck
                }
            var body: [UInt8] = [address.family, prefix, kind == .addAddress ? marks : 0, 0]
            body += index.native
            var message = RouteMessage(kind, flags, body)
            message.netlink.add(2, address.octets)
            if case .v4(let four) = address, kind == .addAddress, prefix < 31 {
                let hosts = prefix == 0 ? UInt32.max : UInt32.max >> UInt32(prefix)
                message.netlink.add(4, IPv4Address(bits: four.bits | hosts).bytes)
            }
            message.netlink.add(1, address.octets)
            return message
        }
    }
}

/// A network device of the machine.
struct RouteLink: Equatable {
    /// The kernel's number.
    var index: UInt32
    /// Its name.
    var name: String
    /// Its address; nil where it has none of six octets.
    var mac: MACAddress?
    /// Whether it is Ethernet and not made by software: `veth` and bridges are, a machine's own devices are not.
    var isDevice: Bool

    private static let ethernet: UInt16 = 1

    /// Reads what follows a message's head. Nil where it is cut off.
    init?(_ body: ArraySlice<UInt8>) {
        guard body.count >= 16, let type = body.integer(at: 2, as: UInt16.self),
            let index = body.integer(at: 4, as: UInt32.self)
        else { return nil }
        self.index = index
        name = ""
        var isSoftware = false
        for attribute in NetlinkAttribute.list(body.dropFirst(16)) {
            let value = attribute.value
            switch attribute.type {
            case 1 where value.count == 6: mac = MACAddress(bits: value.reduce(0) { $0 << 8 | UInt64($1) })
            case 3: name = attribute.text
            case 18: isSoftware = true
            case _: break
            }
        }
        isDevice = type == RouteLink.ethernet && !isSoftware
    }

    /// A link, for who knows it already.
    init(index: UInt32, name: String, mac: MACAddress?, isDevice: Bool) {
        self.index = index
        self.name = name
        self.mac = mac
        self.isDevice = isDevice
    }
}

extension IPAddress {
    /// The family's number in the kernel.
    fileprivate var family: UInt8 {
        switch self {
        case .v4: 2
        case .v6: 10
        }
    }

    /// The 4 or 16 octets.
    var octets: [UInt8] {
        switch self {
        case .v4(let four): four.bytes
        case .v6(let six): six.bytes
        }
    }
}
