internal import AsyncAlgorithms
internal import CoveyAPI
internal import CoveyRPC
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix

/// How a client's calls reach the daemon.
enum DaemonTransport: ClientTransport {
    typealias Bytes = HTTP2ClientTransport.Posix.Bytes

    case local(LocalConnections)
    case remote(HTTP2ClientTransport.Posix)
    case inProcess(any InProcessAPI, OuterCaller)

    private var connection: HTTP2ClientTransport.Posix? { if case .remote(let socket) = self { socket } else { nil } }

    var retryThrottle: RetryThrottle? { connection?.retryThrottle }
    func connect() async throws { try await connection?.connect() }
    func beginGracefulShutdown() { connection?.beginGracefulShutdown() }
    func config(forMethod method: MethodDescriptor) -> MethodConfig? { connection?.config(forMethod: method) }

    func withStream<T: Sendable>(
        descriptor: MethodDescriptor, options: CallOptions,
        _ body: (RPCStream<Inbound, Outbound>, ClientContext) async throws -> T
    ) async throws -> T {
        switch self {
        case .local(let connections):
            guard let connection = try await connections.open(largestFrame: options.maxRequestMessageBytes ?? 4 << 20)
            else {
                return try await Self.remote(connections.http2()).withStream(
                    descriptor: descriptor, options: options, body)
            }
            let watch =
                options.timeout == nil
                ? Task { try await connection.watchPeer(interval: LocalConnections.silenceInterval) } : nil
            defer {
                watch?.cancel()
                connection.abort(with: CancellationError())
            }
            return try await body(
                connection.clientStream(descriptor),
                ClientContext(descriptor: descriptor, remotePeer: "unix:", localPeer: "unix:"))
        case .remote(let socket):
            return try await ResettingTransport(socket).withStream(descriptor: descriptor, options: options, body)
        case .inProcess(let api, let caller):
            let requests = Pipe<RPCRequestPart<Bytes>, RPCRequestPart<[UInt8]>> { part in
                switch part {
                case .metadata(let metadata): .metadata(metadata)
                case .message(let bytes): .message(bytes.withUnsafeBytes { Array($0) })
                }
            }
            let responses = Pipe<RPCResponsePart<[UInt8]>, RPCResponsePart<Bytes>> { part in
                switch part {
                case .metadata(let metadata): .metadata(metadata)
                case .message(let bytes): .message(Bytes(bytes))
                case .status(let status, let trailers): .status(status, trailers)
                }
            }
            return try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    await api.handle(
                        RPCStream(
                            descriptor: descriptor, inbound: requests.reader, outbound: .init(wrapping: responses)),
                        for: caller)
                    requests.finish()
                    responses.finish()
                }
                defer { group.cancelAll() }
                return try await body(
                    RPCStream(descriptor: descriptor, inbound: responses.reader, outbound: .init(wrapping: requests)),
                    ClientContext(descriptor: descriptor, remotePeer: "in-process", localPeer: "in-process"))
            }
        }
    }
}

/// One direction of a call. It has no buffer, so a slow reader slows the writer down.
private struct Pipe<Element: Sendable, Output: Sendable>: ClosableRPCWriterProtocol {
    let convert: @Sendable (Element) -> Output
    private let channel = AsyncThrowingChannel<Output, any Error>()

    var reader: RPCAsyncSequence<Output, any Error> { RPCAsyncSequence(wrapping: Reader(base: channel)) }

    func write(_ part: Element) async throws {
        await channel.send(convert(part))
        try Task.checkCancellation()
    }

    func write(contentsOf parts: some Sequence<Element>) async throws { for part in parts { try await write(part) } }
    func finish() { channel.finish() }
    func finish(throwing error: any Error) { channel.fail(error) }

    /// A cancelled channel just ends, which would make a truncated upload look complete.
    private struct Reader: AsyncSequence, AsyncIteratorProtocol, Sendable {
        let base: AsyncThrowingChannel<Output, any Error>

        func makeAsyncIterator() -> Reader { self }

        func next() async throws -> Output? {
            var iterator = base.makeAsyncIterator()
            let part = try await iterator.next()
            try Task.checkCancellation()
            return part
        }
    }
}
