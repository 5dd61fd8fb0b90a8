internal import CoveyModel
internal import CoveySystem

// The numbers are those of Linux's `include/uapi/linux/netfilter/nf_tables.h` and `nfnetlink.h`.

extension FirewallUpdate {
    private static let subsystem: UInt16 = 10

    /// Applies steps as one nftables transaction, without running `nft`. Blocks.
    static func apply(_ steps: [FirewallUpdate], to table: String) throws(SystemError) {
        guard !steps.isEmpty else { return }
        let header = [0, 0] + subsystem.bigEndian.native
        var messages = steps.map { $0.message(table) }
        messages[messages.count - 1].flags.insert(.acknowledge)
        let begin = NetlinkMessage(type: 16, flags: [], header: header)
        let end = NetlinkMessage(type: 17, flags: [], header: header)
        var socket = try NetlinkSocket(.netfilter)
        try socket.perform(batch: [begin] + messages + [end], "table \(table)")
    }

    /// Asks for the elements of a set.
    static func listing(of set: String, _ family: FirewallContents.Family, in table: String) -> NetlinkMessage {
        start(13, .dump, family, table, set)
    }

    /// Asks for the number that each change of the host's ruleset raises.
    static let generation = NetlinkMessage(type: subsystem << 8 | 16, flags: .acknowledge, header: [0, 0, 0, 0])

    /// The keys in one answer to ``listing(of:_:in:)``.
    static func keys(in answer: NetlinkAnswer) -> [ArraySlice<UInt8>]? {
        answer.attributes(after: 4).first { $0.type == 3 }?.nested.compactMap { element in
            element.nested.first { $0.type == 1 }?.nested.first?.value
        }
    }

    private func message(_ table: String) -> NetlinkMessage {
        switch self {
        case .add(let element): Self.message(12, .create, element, element.keyAttribute + element.valueAttribute, table)
        case .delete(let element): Self.message(14, [], element, element.keyAttribute, table)
        case .addCounter(let family, let name): Self.counterMessage(18, .create, family, name, table)
        case .deleteCounter(let family, let name): Self.counterMessage(20, [], family, name, table)
        }
    }

    private static func message(
        _ type: UInt16, _ flags: NetlinkFlags, _ element: FirewallElement, _ attributes: [UInt8], _ table: String
    ) -> NetlinkMessage {
        var message = start(type, flags, element.family, table, element.set)
        message.add(3, nested: [(1 | NetlinkAttribute.nestedFlag, attributes)])
        return message
    }

    private static func counterMessage(
        _ type: UInt16, _ flags: NetlinkFlags, _ family: FirewallContents.Family, _ name: String, _ table: String
    ) -> NetlinkMessage {
        var message = start(type, flags, family, table, name)
        message.add(3, UInt32(1).bigEndian)
        message.add(4, nested: [(1, UInt64(0).native), (2, UInt64(0).native)])
        return message
    }

    /// A message about a set or an object of a table.
    private static func start(
        _ type: UInt16, _ flags: NetlinkFlags, _ family: FirewallContents.Family, _ table: String, _ name: String
    ) -> NetlinkMessage {
        var message = NetlinkMessage(
            type: subsystem << 8 | type, flags: flags, header: [family == .routed ? 1 : 7, 0, 0, 0])
        message.add(1, text: table)
        message.add(2, text: name)
        return message
    }
}

extension FirewallElement {
    fileprivate var keyAttribute: [UInt8] { Self.nested(1, Self.data(key)) }

    fileprivate var valueAttribute: [UInt8] {
        switch value {
        case nil: return []
        case .counter(let name): return NetlinkAttribute.encoded(9, Array(name.utf8) + [0])
        case .fields(let fields): return Self.nested(2, Self.data(fields))
        case .goto(let chain):
            let code = NetlinkAttribute.encoded(1, Int32(-4).bigEndian.native)
            return Self.nested(2, Self.nested(2, code + NetlinkAttribute.encoded(2, Array(chain.utf8) + [0])))
        }
    }

    private static func nested(_ type: UInt16, _ attributes: [UInt8]) -> [UInt8] {
        NetlinkAttribute.encoded(type | NetlinkAttribute.nestedFlag, attributes)
    }

    /// Each field of a concatenation fills whole registers of four bytes.
    private static func data(_ fields: [Field]) -> [UInt8] {
        let parts = fields.map(\.bytes)
        let padded = parts.flatMap { $0 + [UInt8](repeating: 0, count: -$0.count & 3) }
        return NetlinkAttribute.encoded(1, parts.count == 1 ? parts[0] : padded)
    }
}

extension FirewallElement.Field {
    fileprivate var bytes: [UInt8] {
        switch self {
        case .interface(let name): Array((Array(name.utf8) + [UInt8](repeating: 0, count: 16)).prefix(16))
        case .address(.v4(let address)): address.bytes
        case .address(.v6(let address)), .payload(let address): address.bytes
        case .mac(let address): address.bytes
        case .transport(let transport): [transport == .udp ? 17 : 6]
        case .port(let port): port.bigEndian.native
        }
    }
}
