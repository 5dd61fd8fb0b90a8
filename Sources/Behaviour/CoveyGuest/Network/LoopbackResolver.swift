internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Relays DNS over UDP from 127.0.0.11 to the network's server. With servers of its own, a VM asks the network's only for
/// the names that it is authoritative for. Lives on the agent's loop. Source of the flags: RFC 1035, 4.1.1.
final class LoopbackResolver {
    private static let bits: UInt32 = 0x7F00_000B
    static let address = IPAddress.v4(IPv4Address(bits: bits))
    private static let headerLength = 12
    private static let recursionDesired: UInt8 = 0x01
    private static let authoritative: UInt8 = 0x04
    private static let mostPending = 256

    var gateway: IPAddress?
    private let servers: [IPAddress]
    private let loop: EventLoop
    private let listener: FileDescriptor
    private var pending = 0

    init(servers: [IPAddress], loop: EventLoop) throws(SystemError) {
        listener = try Self.listen()
        self.servers = servers.filter { $0 != Self.address }
        self.loop = loop
        try loop.add(listener.raw, .readable) { [weak self] _ in self?.receive() }
    }

    /// A DNS server of the workload can still bind all addresses, if it sets `SO_REUSEADDR` too.
    private static func listen() throws(SystemError) -> FileDescriptor {
        let type = Int32(SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
        let listener = FileDescriptor(owning: try check("socket") { socket(AF_INET, type, 0) })
        var on: Int32 = 1
        try check("setsockopt") { setsockopt(listener.raw, SOL_SOCKET, SO_REUSEADDR, &on, 4) }
        var place = sockaddr_in()
        place.sin_family = sa_family_t(AF_INET)
        place.sin_port = UInt16(53).bigEndian
        place.sin_addr.s_addr = bits.bigEndian
        var generic = unsafeBitCast(place, to: sockaddr.self)
        try check("bind", "\(address)") { bind(listener.raw, &generic, socklen_t(MemoryLayout<sockaddr>.size)) }
        return listener
    }

    private func receive() {
        var buffer = [UInt8](repeating: 0, count: 4096)
        var client = sockaddr()
        var length = socklen_t(MemoryLayout<sockaddr>.size)
        let count = recvfrom(listener.raw, &buffer, buffer.count, 0, &client, &length)
        guard count >= Self.headerLength, pending < Self.mostPending, let gateway else { return }
        let query = Array(buffer.prefix(count))
        func reply(_ response: [UInt8]?) {
            var response = response ?? Self.failure(to: query)
            response[2] |= query[2] & Self.recursionDesired
            _ = sendto(listener.raw, response, response.count, 0, &client, length)
        }
        guard !servers.isEmpty else { return ask([gateway], query, then: reply) }
        var local = query
        local[2] &= ~Self.recursionDesired
        ask([gateway], local) { [self] response in
            if let response, response[2] & Self.authoritative != 0 { return reply(response) }
            ask(servers[...], query, then: reply)
        }
    }

    /// SERVFAIL, which spares the client its timeout.
    private static func failure(to query: [UInt8]) -> [UInt8] {
        var response = query
        response[2] = 0x80
        response[3] = 0x82
        return response
    }

    /// Passes on the first response; nil if no server responds.
    private func ask(_ servers: ArraySlice<IPAddress>, _ query: [UInt8], then done: @escaping ([UInt8]?) -> Void) {
        guard let server = servers.first else { return done(nil) }
        guard let socket = try? connectUDP(SocketEndpoint(server, port: 53)).release() else {
            return ask(servers.dropFirst(), query, then: done)
        }
        pending += 1
        let finish = loop.once(after: .seconds(servers.count > 1 ? 2 : 5)) { [self] in
            let response = (try? readSome(socket)) ?? []
            loop.remove(socket)
            close(socket)
            pending -= 1
            if response.count >= Self.headerLength {
                done(response)
            } else {
                ask(servers.dropFirst(), query, then: done)
            }
        }
        _ = send(socket, query, query.count, 0)
        attempt { () throws(SystemError) in try loop.add(socket, .readable) { _ in finish() } }
    }
}
