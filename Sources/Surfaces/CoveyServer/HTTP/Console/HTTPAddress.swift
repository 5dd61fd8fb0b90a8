internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// Where HTTP is served: at `http.listen` or, without that setting, on loopback once `covey ui` has asked for it.
final class HTTPAddress: Sendable {
    typealias Serve = (NodeAddress, _ onListening: @escaping @Sendable (UInt16) -> Void) async throws -> Void

    private static let usualPort: UInt16 = 7480
    private static let loopback = IPAddress("127.0.0.1")

    private let configured: NodeAddress?
    /// Holds the port and the end of the last session, so that a daemon that restarts serves the open pages again.
    private let file: String
    private let now: @Sendable () -> Timestamp
    private let requested = Latch()
    let listening = Latch()
    private let bound = Mutex<NodeAddress?>(nil)

    init(configured: NodeAddress?, file: String, now: @escaping @Sendable () -> Timestamp) {
        (self.configured, self.file, self.now) = (configured, file, now)
    }

    var isOpen: Bool { configured != nil || requested.isRaised }

    /// Opens the listener if it is not open, and returns its address.
    func open(for time: Duration = SessionCookie.lifetime + LoginCodes.lifetime) async throws -> NodeAddress {
        requested.raise()
        try await withDeadline(.seconds(10), "opening the HTTP listener") { await self.listening.wait() }
        guard let address = bound.withLock({ $0 }) else { throw CancellationError() }
        if configured == nil {
            let until = max(now().advanced(by: time), try await stored()?.until ?? now())
            try await BlockingPool().run { [file] in
                try writeFileAtomically(file, Array("\(address.port) \(until)".utf8))
            }
        }
        return address
    }

    /// Runs until it is cancelled. Errors: a configured address that cannot be bound.
    func run(_ serve: Serve) async throws {
        if let configured { return try await listen(at: configured, serve) }
        let earlier = try await stored().flatMap { $0.until > now() ? $0.port : nil }
        if earlier != nil { requested.raise() }
        await requested.wait()
        guard !Task.isCancelled, let ip = Self.loopback else { return }
        do { try await listen(at: NodeAddress(ip: ip, port: earlier ?? Self.usualPort), serve) } catch is CoveyError {
            try await listen(at: NodeAddress(ip: ip, port: 0), serve)
        }
    }

    private func listen(at address: NodeAddress, _ serve: Serve) async throws {
        try await serve(address) { port in
            self.bound.withLock { $0 = NodeAddress(ip: address.ip, port: port) }
            self.listening.raise()
        }
    }

    private func stored() async throws -> (port: UInt16, until: Timestamp)? {
        let words = try await BlockingPool().run { [file] in fileExists(file) ? try readText(file) : "" }.split(
            separator: " "
        ).map(String.init)
        guard words.count == 2, let port = UInt16(words[0]), let until = Timestamp(words[1]) else { return nil }
        return (port, until)
    }
}
