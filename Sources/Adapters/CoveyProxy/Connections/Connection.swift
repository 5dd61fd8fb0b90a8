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
    let entrance: Route.Entrance
    private let state: ProxyState
    private let channels = Mutex<[any Channel]>([])
    private let tunnel = Mutex<Greeting.Tunnel?>(nil)

    /// Nil if the source is not a VM that the proxy serves.
    init?(from source: SocketAddress, to destination: SocketAddress, entrance: Route.Entrance, state: ProxyState) {
        guard let source = IPAddress(socket: source), let machine = state.machine(at: source),
            let address = IPAddress(socket: destination),
            let port = destination.port.flatMap({ UInt16(exactly: $0) })
        else { return nil }
        self.machine = machine
        self.source = source
        self.destination = destination
        self.address = address
        self.port = port
        self.entrance = entrance
        self.state = state
    }

    /// By the current rules; nil once the VM has gone, or may no longer reach the end of the tunnel.
    var route: Route? {
        let direct = state.route(of: self)
        guard let tunnel = tunnel.withLock({ $0 }) else { return direct }
        return direct?.through(to: tunnel.host, port: tunnel.port)
    }

    /// From now on, the rules and the log are about the end of a tunnel.
    func enter(_ opened: Greeting.Tunnel) { tunnel.withLock { $0 = opened } }

    func tls() throws -> TLSContexts { try state.tls() }

    func log(_ kind: String, _ verdict: ConnectionAttempt.Verdict, name: String? = nil, _ detail: String? = nil) {
        guard let tunnel = tunnel.withLock({ $0 }) else {
            return state.log(
                ConnectionAttempt(kind, verdict, name: name, address: address, port: port, detail: detail), of: machine)
        }
        log(kind, verdict, name: name, tunnel: tunnel, detail)
    }

    func log(
        _ kind: String, _ verdict: ConnectionAttempt.Verdict, name: String? = nil, tunnel: Greeting.Tunnel,
        _ detail: String?
    ) {
        state.log(
            ConnectionAttempt(kind, verdict, name: name ?? tunnel.host, port: tunnel.port, detail: detail), of: machine)
    }

    /// Counts an HTTP/2 stream for its VM until the channel is closed. Returns false if the VM has too many.
    func count(stream: any Channel) -> Bool {
        guard state.addStream(of: machine) else { return false }
        stream.closeFuture.whenComplete { [state, machine] _ in state.removeStream(of: machine) }
        return true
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
