package import CoveyGuestProtocol
internal import CoveyModel
package import CoveySystem

/// Reaches guest agents through the Unix sockets of their machines' channels: bare ones, and those of ``HybridVsock``.
///
/// The process must ignore `SIGPIPE`.
package struct UnixGuestConnector: GuestConnector {
    private let reactor: Reactor
    private let requestDeadline: Duration

    /// Makes a connector. `requestDeadline` bounds each request of its sessions.
    package init(reactor: Reactor, requestDeadline: Duration = .seconds(10)) {
        self.reactor = reactor
        self.requestDeadline = requestDeadline
    }

    package func connect(to socket: String, deadline: Duration) async throws -> any GuestSession {
        let reactor = reactor
        let requestDeadline = requestDeadline
        return try await withWorkDeadline(deadline, "waiting for the guest's hello on \(socket)") {
            do {
                if let vsock = HybridVsock(socket) {
                    return try await UnixGuestConnector.session(vsock, reactor, requestDeadline: requestDeadline)
                }
                let stream = try await ByteStream.connect(to: socket, reactor: reactor)
                return try await UnixGuestConnector.open(stream, requestDeadline: requestDeadline)
            } catch let error as SystemError {
                throw CoveyError(
                    .unavailable, "the guest's channel \(socket) cannot be reached",
                    remedy: "check that the VM is running",
                    cause: error)
            }
        }
    }

    /// Opens a session over vsock, and replaces a connection that stays silent.
    ///
    /// A restored guest can accept a connection before it handles the transport reset, which then drops it without
    /// telling the host. The deadline doubles, so that a guest that is only slow still gets through.
    /// Source: Firecracker, pull request 5882.
    private static func session(_ vsock: HybridVsock, _ reactor: Reactor, requestDeadline: Duration) async throws
        -> any GuestSession
    {
        try await awaitTransport(vsock, reactor)
        var helloDeadline = Duration.milliseconds(500)
        while true {
            let stream = try await port(vsock, reactor)
            do {
                return try await withDeadline(helloDeadline, "the hello on \(vsock.text)") {
                    try await open(stream, requestDeadline: requestDeadline)
                }
            } catch let error as CoveyError where error.code == .deadline {
                stream.shutdown()
                helloDeadline *= 2
            }
        }
    }

    /// Waits until the guest refuses a port that nobody uses. It has then seen the transport reset, so the next connection
    /// is rarely lost to it.
    private static func awaitTransport(_ vsock: HybridVsock, _ reactor: Reactor) async throws {
        let unused = HybridVsock(socket: vsock.socket, port: 0)
        do {
            try await withDeadline(.seconds(2), "the vsock transport") { try await unused.connect(reactor).shutdown() }
        } catch let error as CoveyError where error.code == .unavailable || error.code == .deadline {}
    }

    /// Connects to a guest's port once it listens: one that boots does not at first, and nothing says when. What is not
    /// answered is asked again: VMMs give a request up after 2 seconds, and may not say so.
    private static func port(_ vsock: HybridVsock, _ reactor: Reactor) async throws -> ByteStream {
        var pause = Duration.milliseconds(4)
        while true {
            do {
                return try await withDeadline(.seconds(2), "the handshake with \(vsock.text)") {
                    try await vsock.connect(reactor)
                }
            } catch let error as CoveyError where error.code == .unavailable || error.code == .deadline {
                try await Task.sleep(for: pause)
            }
            pause = min(pause * 1.5, .milliseconds(200))
        }
    }

    /// Opens a session over a stream that is connected, and waits for the hello. Cancelling gives the stream up.
    package static func open(
        _ stream: ByteStream, requestDeadline: Duration, clock: any Clock<Duration> = WorkClock()
    ) async throws -> any GuestSession {
        let core = SessionCore(stream: stream, requestDeadline: requestDeadline, clock: clock)
        core.start()
        do {
            let hello = try await core.hello()
            guard (1...guestProtocolVersion).contains(hello.protocolVersion) else {
                throw CoveyError(
                    .unsupported,
                    "the guest agent uses protocol \(hello.protocolVersion), but this daemon supports 1 to "
                        + "\(guestProtocolVersion)",
                    remedy: "restart the VM, so that it boots with this version's agent")
            }
            return ChannelSession(core: core, hello: hello)
        } catch {
            core.end(nil)
            throw error
        }
    }
}
