package import CoveyAPI
internal import CoveyModel
internal import CoveySystem
package import GRPCCore
package import HTTPTypes
internal import HummingbirdCore
package import NIOCore
internal import NIOHTTPTypes
internal import Synchronization

/// One request and its response. A write returns once the socket has taken it, so a slow client slows its source.
package final class HTTPExchange: Sendable {
    private enum State { case unanswered, streaming, answered, closing }

    package let head: HTTPRequest
    package let content: RequestContent
    package let channel: any Channel
    package let limits: HTTPLimits
    package let isTLS: Bool
    /// Cancelled when the connection closes.
    package let cancellation: ServerContext.RPCCancellationHandle
    private let state = Mutex(State.unanswered)
    private let isLast = Atomic(false)

    init(
        _ request: Request, _ channel: any Channel, _ limits: HTTPLimits, isTLS: Bool,
        cancellation: ServerContext.RPCCancellationHandle
    ) {
        (head, content) = (request.head, RequestContent(request, channel, limits))
        (self.channel, self.limits, self.isTLS, self.cancellation) = (channel, limits, isTLS, cancellation)
    }

    package var headers: HTTPFields { head.headerFields }

    /// Whether the response's head has been sent.
    package var hasBegun: Bool { state.withLock { $0 != .unanswered } }

    /// Whether the connection can take another request.
    var isReusable: Bool { state.withLock { $0 == .answered } }

    package func header(_ name: String) -> String? { HTTPField.Name(name).flatMap { headers[$0] } }

    package func send(_ status: HTTPResponse.Status = .ok, _ body: ByteBuffer, type: String, headers: HTTPFields = [:])
        async throws
    {
        var headers = headers
        headers[.contentLength] = "\(body.readableBytes)"
        let first = responseHead(status, type, headers)
        try await finish(after: head.method == .head ? [first] : [first, .body(body)])
    }

    package func send(json: PrintedValue, headers: HTTPFields = [:]) async throws {
        try await send(.ok, ByteBuffer(string: json.compactJSON + "\n"), type: "application/json", headers: headers)
    }

    package func send(_ status: HTTPResponse.Status = .ok, text: String, type: String = "text/plain; charset=utf-8")
        async throws
    {
        try await send(status, ByteBuffer(string: text), type: type)
    }

    /// Sends a part of a streamed response, after its head if this is the first.
    package func stream(_ bytes: some Sequence<UInt8>, type: String, headers: HTTPFields = [:]) async throws {
        let body = ByteBuffer(bytes: bytes)
        var headers = headers
        // Otherwise nginx holds a stream back until its buffer is full.
        if let name = HTTPField.Name("X-Accel-Buffering") { headers[name] = "no" }
        // Under the lock, so that no other task's part gets in before the head.
        let written = state.withLock { state in
            let first = state == .unanswered ? [responseHead(.ok, type, headers)] : []
            state = .streaming
            // An empty chunk would end the response.
            return write(first + (body.readableBytes > 0 ? [.body(body)] : []))
        }
        try await written.get()
    }

    package func endStream() async throws { try await finish(after: []) }

    /// Begins a streamed response with any status.
    ///
    /// - Parameter type: Nil to send only the given headers, as a proxy does.
    package func begin(_ status: HTTPResponse.Status, type: String?, headers: HTTPFields = [:]) async throws {
        state.withLock { $0 = .streaming }
        var headers = headers
        if head.method == .head { headers[.connection] = "close" }
        try await write([responseHead(status, type, headers)]).get()
    }

    /// Runs `body`, and cancels it if the connection closes first.
    package func whileConnected(_ body: @escaping @Sendable () async throws -> Void) async throws {
        try await untilFirst(body) { [cancellation] in
            try await cancellation.cancelled
            throw CancellationError()
        }
    }

    /// Serves a request that can stay open for long. Errors: ``ErrorCode/exhausted`` if too many are.
    package func asStream(_ body: () async throws -> Void) async throws {
        try limits.freeStreams.use { free in
            guard free > 0 else {
                throw CoveyError(
                    .exhausted, "this node has too many open HTTP streams", remedy: "end some, or use another node",
                    retryable: true)
            }
            free -= 1
        }
        defer { limits.freeStreams.use { $0 += 1 } }
        try await body()
    }

    /// Notes that the connection speaks another protocol from now on.
    package func detach() { state.withLock { $0 = .closing } }

    /// Sends the problem or, if it is too late for that, breaks the response off so that the client notices.
    package func fail(_ problem: Problem) async {
        guard !hasBegun else {
            detach()
            return channel.close(promise: nil)
        }
        let body = ByteBuffer(string: problem.json.compactJSON + "\n")
        do { try await send(problem.status, body, type: Problem.mediaType, headers: problem.headers) } catch {
            channel.close(promise: nil)
        }
    }

    private func responseHead(_ status: HTTPResponse.Status, _ type: String?, _ given: HTTPFields) -> HTTPResponsePart {
        var fields = given
        if let type {
            (fields[.contentType], fields[.xContentTypeOptions]) = (type, "nosniff")
            // Guests' files and output must not run as a page of this origin.
            fields[.contentSecurityPolicy] =
                given[.contentSecurityPolicy] ?? "default-src 'none'; frame-ancestors 'none'"
            fields[.cacheControl] = given[.cacheControl] ?? "no-store"
        }
        // The parser reads no further after a request for an upgrade.
        if !content.isRead || given[.connection] == "close" || headers[.upgrade] != nil
            || headers[.connection]?.lowercased() == "close"
        {
            fields[.connection] = "close"
            isLast.store(true, ordering: .releasing)
        }
        return .head(HTTPResponse(status: status, headerFields: fields))
    }

    private func finish(after parts: [HTTPResponsePart]) async throws {
        state.withLock { $0 = isLast.load(ordering: .acquiring) ? .closing : .answered }
        try await write(parts + [.end(nil)]).get()
    }

    private func write(_ parts: [HTTPResponsePart]) -> EventLoopFuture<Void> {
        channel.eventLoop.flatSubmit { [channel] in
            for part in parts.dropLast() { channel.write(part, promise: nil) }
            return parts.last.map { channel.writeAndFlush($0) } ?? channel.eventLoop.makeSucceededVoidFuture()
        }
    }
}
