internal import CoveyRPC
internal import CoveySystem
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import Glibc
internal import Synchronization

/// Connects to a daemon's Unix socket: once for each call, or with HTTP/2 if the daemon knows nothing else.
final class LocalConnections: Sendable {
    /// Longer than the daemon's interval between heartbeats.
    static let silenceInterval = Duration.seconds(20)
    private static let reactor = Result<Reactor, SystemError> { () throws(SystemError) in try Reactor() }

    private struct State {
        /// The connection that showed that the daemon listens, until a call takes it.
        var first: ByteStream?
        var fallback: (transport: HTTP2ClientTransport.Posix, task: Task<Void, any Error>)?
    }

    private let path: String
    private let state: Mutex<State>

    /// Errors: why the socket takes no connections.
    init(path: String) throws(SystemError) {
        self.path = path
        state = Mutex(State(first: try Self.connect(path)))
    }

    /// Nil while the socket's queue is full.
    private static func connect(_ path: String) throws(SystemError) -> ByteStream? {
        do { return try ByteStream(try connectUnix(path), reactor: try reactor.get()) } catch {
            guard error.isErrno(EAGAIN) else { throw error }
            return nil
        }
    }

    /// A connection for one call; nil if the daemon needs ``http2()``.
    func open(largestFrame: Int) async throws -> CallConnection? {
        if state.withLock({ $0.fallback != nil }) { return nil }
        do {
            var socket = try state.withLock { $0.first.take() } ?? Self.connect(path)
            while socket == nil {
                // A full queue of a Unix socket has no event to wait for.
                try await Task.sleep(for: .milliseconds(5))
                socket = try Self.connect(path)
            }
            guard let socket else { return nil }
            let connection = CallConnection(socket, reactor: try Self.reactor.get(), largestFrame: largestFrame)
            let watch = Task { try await connection.watchPeer(interval: Self.silenceInterval) }
            defer { watch.cancel() }
            return try await connection.greet() ? connection : nil
        } catch let error as SystemError {
            throw RPCError(code: .unavailable, message: "cannot connect to \(path)", cause: error)
        }
    }

    /// Starts the transport, and with it NIO, at its first use.
    func http2() throws -> HTTP2ClientTransport.Posix {
        try state.withLock { state in
            if let fallback = state.fallback { return fallback.transport }
            let transport = try HTTP2ClientTransport.Posix(
                target: .unixDomainSocket(path: path, authority: "localhost"), transportSecurity: .plaintext,
                config: CoveyClient.http2Configuration)
            state.fallback = (transport, Task { try await transport.connect() })
            return transport
        }
    }

    /// Its end is not waited for.
    func close() {
        state.withLock { state in
            state.first = nil
            state.fallback?.task.cancel()
        }
    }
}
