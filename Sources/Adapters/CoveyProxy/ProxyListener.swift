internal import CoveyModel
internal import Glibc
internal import NIOCore
internal import NIOPosix

/// Accepts the connections that the firewall diverts to one port.
struct ProxyListener: Sendable {
    let state: ProxyState
    let entrance: Route.Entrance

    /// Listens on a free port. `::` takes IPv4 too.
    func bind(_ host: String, on group: any EventLoopGroup) async throws -> any Channel {
        var bootstrap = ServerBootstrap(group: group).serverChannelOption(.backlog, value: 1024).childChannelInitializer
        { guest in
            Self.originalDestination(of: guest).flatMapThrowing { try accept(guest, to: $0) }
        }
        if host == "::" {
            bootstrap = bootstrap.serverChannelOption(
                ChannelOptions.Types.SocketOption(level: .ipv6, name: .ipv6_v6only), value: 0)
        }
        return try await bootstrap.bind(to: SocketAddress(ipAddress: host, port: 0)).get()
    }

    private func accept(_ guest: any Channel, to destination: SocketAddress) throws {
        guard let source = guest.remoteAddress, let local = guest.localAddress,
            let connection = Connection(from: source, to: destination, entrance: entrance, state: state),
            // Otherwise it was not diverted, and the proxy would connect to itself.
            connection.address != IPAddress(socket: local) || destination.port != local.port
        else { throw ChannelError.operationUnsupported }
        guard state.add(connection) else {
            let limit = ProxyState.mostConnectionsPerVM
            connection.log("tcp", .denied, "the VM has reached its limit of \(limit) connections through the proxy")
            return guest.reset()
        }
        try connection.adopt(guest)
        try Inspector.install(on: guest, for: connection)
    }

    /// `SO_ORIGINAL_DST` and `IP6T_SO_ORIGINAL_DST`. Source: linux/netfilter_ipv4.h.
    private static func originalDestination(of guest: any Channel) -> EventLoopFuture<SocketAddress> {
        let option = NIOBSDSocket.Option(rawValue: 80)
        guard let socket = guest as? any SocketOptionProvider else {
            return guest.eventLoop.makeFailedFuture(ChannelError.operationUnsupported)
        }
        if let source = guest.remoteAddress, case .v6? = IPAddress(socket: source) {
            return socket.unsafeGetSocketOption(level: .ipv6, name: option).map { (six: sockaddr_in6) in
                SocketAddress(six)
            }
        }
        return socket.unsafeGetSocketOption(level: .ip, name: option).map { (four: sockaddr_in) in SocketAddress(four) }
    }
}
