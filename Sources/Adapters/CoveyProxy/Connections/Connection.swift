internal import CoveyModel
internal import CoveyNetwork
internal import Glibc
internal import NIOCore
internal import Synchronization

/// The event that a connection's channels get when its VM's rules or secrets have changed.
struct RulesChanged: Sendable {}

/// A diverted connection: the guest's channel and the server's. It counts for its VM until both are closed.
final class Connection: Sendable {
    let machine: MachineID
    let source: IPAddress
    let destination: SocketAddress
    let address: IPAddress
    let port: UInt16
    let isScoped: Bool
    private let state: ProxyState
    private let channels = Mutex<[any Channel]>([])

    /// Nil if the source is not a VM that the proxy serves.
    init?(from source: SocketAddress, to destination: SocketAddress, isScoped: Bool, state: ProxyState) {
        guard let source = IPAddress(socket: source), let machine = state.machine(at: source),
            let address = IPAddress(socket: destination),
            let port = destination.port.flatMap({ UInt16(exactly: $0) })
        else { return nil }
        self.machine = machine
        self.source = source
        self.destination = destination
        self.address = address
        self.port = port
        self.isScoped = isScoped
        self.state = state
    }

    /// By the current rules; nil once the VM has gone.
    var route: Route? { state.route(of: self) }

    func tls() throws -> TLSContexts { try state.tls() }

    func log(_ kind: String, _ verdict: ConnectionAttempt.Verdict, name: String? = nil, _ detail: String? = nil) {
        state.log(
            ConnectionAttempt(kind, verdict, name: name, address: address, port: port, detail: detail), of: machine)
    }

    /// Takes one of its two channels, on that channel's event loop.
    func adopt(_ channel: any Channel) throws {
        channels.withLock { $0.append(channel) }
        channel.closeFuture.whenComplete { [self] _ in
            let isLast = channels.withLock { channels in
                channels.removeAll { $0 === channel }
                return channels.isEmpty
            }
            if isLast { state.remove(self) }
        }
        guard let options = channel.syncOptions else { return }
        try options.setOption(.allowRemoteHalfClosure, value: true)
        try options.setOption(.tcpOption(.tcp_nodelay), value: 1)
        // A peer that has vanished is noticed within 20 minutes.
        try options.setOption(.socketOption(.so_keepalive), value: 1)
        try options.setOption(.tcpOption(.init(rawValue: TCP_KEEPIDLE)), value: 300)
    }

    func rulesChanged() {
        guard route != nil else { return reset() }
        for channel in channels.withLock({ $0 }) { channel.pipeline.fireUserInboundEventTriggered(RulesChanged()) }
    }

    func reset() { for channel in channels.withLock({ $0 }) { channel.reset() } }
}

extension IPAddress {
    /// An IPv4-mapped address is taken as IPv4.
    init?(socket: SocketAddress) {
        guard let text = socket.ipAddress else { return nil }
        self.init(text.hasPrefix("::ffff:") && text.contains(".") ? String(text.dropFirst(7)) : text)
    }
}
