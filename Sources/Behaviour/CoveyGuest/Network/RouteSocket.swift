internal import CoveyModel
internal import CoveySystem

/// Speaks to the kernel about links, addresses and routes of the network namespace that it was opened in.
final class RouteSocket {
    private var socket: NetlinkSocket

    init() throws(SystemError) { socket = try NetlinkSocket() }

    /// Applies a change. Errors: the kernel's, about `subject`.
    func perform(_ message: RouteMessage, _ subject: String) throws(SystemError) {
        try socket.perform(message.netlink, "\(message.kind) \(subject)")
    }

    func links() throws(SystemError) -> [RouteLink] {
        try socket.dump(RouteMessage.links.netlink, "links") { RouteLink($0.body) }
    }

    func addresses() throws(SystemError) -> [RouteAddress] {
        try socket.dump(RouteMessage.addresses.netlink, "addresses") { RouteAddress($0.body) }
    }
}

/// An address that a link of this machine has. Source: rtnetlink(7), `linux/if_addr.h`.
struct RouteAddress: Equatable {
    /// The kernel's number of the link.
    var index: UInt32
    /// Its 4 or 16 octets.
    var octets: [UInt8]

    /// Reads what follows a message's head. Nil where it is cut off or names none.
    init?(_ body: ArraySlice<UInt8>) {
        guard let index = body.integer(at: 4, as: UInt32.self) else { return nil }
        self.index = index
        let attributes = NetlinkAttribute.list(body.dropFirst(8))
        // On a point-to-point link IFA_ADDRESS (1) is the peer's, and IFA_LOCAL (2) is ours.
        let address = attributes.first { $0.type == 2 } ?? attributes.first { $0.type == 1 }
        octets = Array(address?.value ?? [])
        guard octets.count == 4 || octets.count == 16 else { return nil }
    }

    /// An address, for who knows it already.
    init(index: UInt32, octets: [UInt8]) {
        self.index = index
        self.octets = octets
    }
}
