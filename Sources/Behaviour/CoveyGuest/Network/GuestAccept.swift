internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// A connection for a stream of the host, until it is established.
protocol PendingConnection: AnyObject {
    func begin()
    func cancel()
}

/// Waits for a process of the guest to connect to a loopback port or a Unix socket. Lives on the agent's loop.
final class GuestAccept: PendingConnection {
    private static let mostListeners = 16
    /// They stay open, so that connections queue while the host is not accepting.
    private static let listeners = Mutex<[GuestEndpoint: Int32]>([:])

    private let endpoint: GuestEndpoint
    private let loop: EventLoop
    private let done: (Result<Int32, CoveyError>) -> Void
    /// A duplicate of the listener, because the loop has one handler per descriptor.
    private var descriptor: Int32?

    init(_ endpoint: GuestEndpoint, loop: EventLoop, _ done: @escaping (Result<Int32, CoveyError>) -> Void) {
        (self.endpoint, self.loop, self.done) = (endpoint, loop, done)
    }

    /// The listener at an endpoint, which is opened on first use.
    @discardableResult
    static func listen(at endpoint: GuestEndpoint) throws(SystemError) -> Int32 {
        let open = listeners.withLock { $0 }
        if let listener = open[endpoint] { return listener }
        guard open.count < mostListeners else { throw SystemError("listen", "\(endpoint)", errno: EMFILE) }
        let listener: Int32
        switch endpoint {
        case .port(let port):
            listener = try listenTCP(SocketEndpoint(.v4(IPv4Address(bits: 0x7F00_0001)), port: port)).release()
        case .socket(let given):
            let path = resolvedPath(given)
            try makeFolder(parentFolder(path), mode: 0o755)
            // An earlier boot leaves its socket on the disk.
            if (try? FileFacts(path))?.kind == .other { try removeFile(path) }
            let socket = try listenUnix(path)
            try check("chmod", path) { chmod(path, 0o660) }
            listener = socket.release()
        }
        listeners.withLock { $0[endpoint] = listener }
        return listener
    }

    func begin() {
        do throws(SystemError) {
            let listener = try Self.listen(at: endpoint)
            let own = try check("fcntl") { fcntl(listener, F_DUPFD_CLOEXEC, 3) }
            descriptor = own
            try loop.add(own, .readable) { [weak self] _ in self?.accept() }
        } catch { loop.post { [weak self] in self?.finish(.failure(error.coveyError)) } }
    }

    func cancel() {
        guard let descriptor else { return }
        loop.remove(descriptor)
        close(descriptor)
        self.descriptor = nil
    }

    private func accept() {
        do throws(SystemError) {
            // Another stream may have taken it.
            guard let descriptor, let connection = try acceptUnix(descriptor) else { return }
            try setNonBlocking(connection.raw)
            finish(.success(connection.release()))
        } catch { finish(.failure(error.coveyError)) }
    }

    private func finish(_ result: Result<Int32, CoveyError>) {
        cancel()
        done(result)
    }
}
