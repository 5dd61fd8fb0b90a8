internal import CoveyHTTP
internal import CoveyModel
internal import CoveyTelemetry
internal import GRPCCore
internal import NIOCore
internal import SwiftProtobuf
internal import Synchronization

/// Calls RPCs for the sender of an HTTP request.
struct HTTPCaller: Sendable {
    let transport: DirectTransport
    let exchange: HTTPExchange
    /// The value of an `Authorization` header.
    let authorization: String?

    /// - Parameters:
    ///   - first: Not called until the caller has been identified and has passed the rate limit.
    ///   - next: The further requests, and then nil.
    func call(
        _ method: MethodDescriptor, first: @escaping @Sendable () async throws -> [UInt8],
        next: @escaping @Sendable () async throws -> [UInt8]? = { nil },
        respond: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        var metadata = GRPCCore.Metadata()
        if let authorization { metadata.addString(authorization, forKey: "authorization") }
        if let parent = exchange.header(TraceContext.header) { metadata.addString(parent, forKey: TraceContext.header) }
        let peer = exchange.channel.remoteAddress
        let call = Call(metadata: metadata, first: first, further: next, respond: respond)
        await transport.handle(
            RPCStream(
                descriptor: method, inbound: .init(wrapping: Call.Requests(call: call)), outbound: .init(wrapping: call)
            ),
            ServerContext(
                descriptor: method, remotePeer: "http:\(peer?.ipAddress ?? "unknown"):\(peer?.port ?? 0)",
                localPeer: "http", cancellation: exchange.cancellation))
        try call.result.withLock { $0 ?? .failure(CoveyError(.cancelled, "the call was cancelled")) }.get()
    }

    /// Returns the last response.
    @discardableResult
    func call(
        _ method: MethodDescriptor, first: @escaping @Sendable () async throws -> [UInt8],
        next: @escaping @Sendable () async throws -> [UInt8]? = { nil }
    ) async throws -> [UInt8] {
        let last = Mutex<[UInt8]>([])
        try await call(method, first: first, next: next) { message in last.withLock { $0 = message } }
        return last.withLock { $0 }
    }

    @_semantics("optimize.sil.specialize.generic.never")
    func call<Response: Message>(_ method: MethodDescriptor, _ request: some Message) async throws -> Response {
        try Response(serializedBytes: try await call(method) { try request.serializedBytes() })
    }
}

/// Both directions of a call.
private final class Call: ClosableRPCWriterProtocol {
    typealias Element = RPCResponsePart<[UInt8]>

    struct Requests: AsyncSequence, AsyncIteratorProtocol, Sendable {
        let call: Call
        var count = 0

        func makeAsyncIterator() -> Requests { self }

        mutating func next() async throws -> RPCRequestPart<[UInt8]>? {
            count += 1
            if count == 1 { return .metadata(call.metadata) }
            let source = count == 2 ? call.first : call.further
            return try await call.keepingProblem(source).map { .message($0) }
        }
    }

    let metadata: GRPCCore.Metadata
    let first: @Sendable () async throws -> [UInt8]?
    let further: @Sendable () async throws -> [UInt8]?
    let respond: @Sendable ([UInt8]) async throws -> Void
    let result = Mutex<Result<Void, any Error>?>(nil)

    init(
        metadata: GRPCCore.Metadata, first: @escaping @Sendable () async throws -> [UInt8],
        further: @escaping @Sendable () async throws -> [UInt8]?,
        respond: @escaping @Sendable ([UInt8]) async throws -> Void
    ) {
        (self.metadata, self.first, self.further, self.respond) = (metadata, first, further, respond)
    }

    func write(_ part: RPCResponsePart<[UInt8]>) async throws {
        switch part {
        case .metadata: break
        case .message(let message): try await keepingProblem { try await respond(message) }
        case .status(let status, let trailers):
            let error = RPCError(status: status, metadata: trailers)
            result.withLock { $0 = $0 ?? error.map { .failure($0) } ?? .success(()) }
        }
    }

    func write(contentsOf parts: some Sequence<RPCResponsePart<[UInt8]>>) async throws {
        for part in parts { try await write(part) }
    }

    func finish() {}
    func finish(throwing error: any Error) {}

    /// The service sees an error of its own kind, and the HTTP status is kept for the response.
    func keepingProblem<T>(_ body: () async throws -> T) async throws -> T {
        do { return try await body() } catch let problem as Problem {
            result.withLock { $0 = $0 ?? .failure(problem) }
            throw problem.error
        } catch let error where error is ChannelError || error is IOError {
            throw CoveyError(.cancelled, "the client disconnected")
        }
    }
}
