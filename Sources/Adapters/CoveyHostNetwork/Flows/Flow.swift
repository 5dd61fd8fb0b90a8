internal import CoveyModel
internal import CoveySystem

/// An entry of the kernel's connection tracking. Source: `include/uapi/linux/netfilter/nfnetlink_conntrack.h`.
struct Flow: Sendable {
    /// An address and a port, which is 0 in a protocol without ports.
    struct End: Hashable, Sendable {
        var address: IPAddress
        var port: UInt16
    }

    /// `CTA_…`.
    private enum Attribute {
        static let original: UInt16 = 1
        static let reply: UInt16 = 2
        static let status: UInt16 = 3
        static let id: UInt16 = 12
        static let zone: UInt16 = 18
    }

    /// `IPCTNL_MSG_CT_…` in `NFNL_SUBSYS_CTNETLINK`.
    private enum MessageType {
        static let new: UInt16 = 0x100
        static let get: UInt16 = 0x101
        static let delete: UInt16 = 0x102
    }

    /// Nil for a protocol other than TCP and UDP.
    let transport: TransportProtocol?
    /// The source of the first packet.
    let source: End
    /// The destination of the first packet.
    let destination: End
    /// The source after translation.
    let sender: End
    /// The destination after translation.
    let target: End
    /// Whether the target has sent a packet.
    let isAnswered: Bool
    /// Whether another flow announced it, as FTP does its data connections.
    let isExpected: Bool
    private let tuple: [UInt8]
    private let id: [UInt8]

    /// Asks for the flows of both address families.
    static var listing: NetlinkMessage { NetlinkMessage(type: MessageType.get, flags: .dump, header: [0, 0, 0, 0]) }

    /// Reads an entry of a listing. Nil for anything else, and for an entry in a zone, which Covey does not use.
    init?(_ answer: NetlinkAnswer) {
        guard answer.type == MessageType.new, let family = answer.body.first else { return nil }
        let attributes = answer.attributes(after: 4)
        guard attributes[type: Attribute.zone] == nil, let tuple = attributes[type: Attribute.original],
            let original = Tuple(tuple, family: family),
            let reply = attributes[type: Attribute.reply].flatMap({ Tuple($0, family: family) }),
            let status = attributes[type: Attribute.status]?.integer(as: UInt32.self)?.bigEndian,
            let id = attributes[type: Attribute.id]
        else { return nil }
        transport = original.transport
        source = original.source
        destination = original.destination
        sender = reply.destination
        target = reply.source
        isExpected = status & 1 != 0
        isAnswered = status & 2 != 0
        self.tuple = Array(tuple.value)
        self.id = Array(id.value)
    }

    /// Whether it is a TCP connection that cannot continue with another target.
    var isConnection: Bool { transport == .tcp && isAnswered }

    /// Reads the present entry with the same addresses and ports.
    var lookup: NetlinkMessage {
        var message = NetlinkMessage(
            type: MessageType.get, flags: .acknowledge, header: [source.address.family, 0, 0, 0])
        message.add(Attribute.original | NetlinkAttribute.nestedFlag, tuple)
        return message
    }

    /// Deletes this entry, but not a later one with the same addresses and ports.
    var deletion: NetlinkMessage {
        var message = NetlinkMessage(
            type: MessageType.delete, flags: .acknowledge, header: [source.address.family, 0, 0, 0])
        message.add(Attribute.original | NetlinkAttribute.nestedFlag, tuple)
        message.add(Attribute.id, id)
        return message
    }
}

/// One direction of a flow: `CTA_TUPLE_IP`, `CTA_TUPLE_PROTO` and `CTA_TUPLE_ZONE`.
private struct Tuple {
    let transport: TransportProtocol?
    let source: Flow.End
    let destination: Flow.End

    init?(_ attribute: NetlinkAttribute, family: UInt8) {
        let parts = attribute.nested
        guard let addresses = parts[type: 1]?.nested, let ports = parts[type: 2]?.nested, parts[type: 3] == nil else {
            return nil
        }
        func end(address: UInt16, port: UInt16) -> Flow.End? {
            let number = ports[type: port]?.integer(as: UInt16.self)?.bigEndian ?? 0
            return addresses[type: address].flatMap { IPAddress(family: family, bytes: $0.value) }
                .map { Flow.End(address: $0, port: number) }
        }
        let first: UInt16 = family == 2 ? 1 : 3
        guard let source = end(address: first, port: 2), let destination = end(address: first + 1, port: 3) else {
            return nil
        }
        self.source = source
        self.destination = destination
        transport =
            switch ports[type: 1]?.value.first {
            case 6: .tcp
            case 17: .udp
            case _: nil
            }
    }
}

extension [NetlinkAttribute] {
    fileprivate subscript(type type: UInt16) -> NetlinkAttribute? { first { $0.type == type } }
}
