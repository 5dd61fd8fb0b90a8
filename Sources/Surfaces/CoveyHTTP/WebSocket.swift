internal import Crypto
internal import FoundationEssentials
internal import HTTPTypes
internal import NIOCore
internal import NIOHTTP1
internal import NIOHTTPTypes
package import NIOWebSocket
internal import Synchronization

/// The server's end of a WebSocket. Source: RFC 6455.
///
/// The handshake is answered on first use. Until then the request can still be refused with an HTTP status.
// Safe: only `receive` touches the iterator, and a call reads its input from one task at a time.
package final class WebSocket: @unchecked Sendable {
    /// The subprotocol that is confirmed to a client that offers it.
    static let subprotocol = "covey"

    private let exchange: HTTPExchange
    private let inbox: WebSocketInbox
    private var messages: AsyncStream<WebSocketFrame>.Iterator
    private let opened = Mutex<EventLoopFuture<NIOLoopBound<ChannelHandlerContext>>?>(nil)

    package init(_ exchange: HTTPExchange) {
        let (stream, continuation) = AsyncStream<WebSocketFrame>.makeStream()
        (self.exchange, messages) = (exchange, stream.makeAsyncIterator())
        inbox = WebSocketInbox(continuation, exchange.channel)
    }

    /// Errors: a request that is not a handshake.
    package func checkHandshake() throws(Problem) {
        let headers = exchange.headers
        guard
            headers[.upgrade]?.lowercased() != "websocket" || headers[.secWebSocketKey] == nil
                || headers[.secWebSocketVersion] != "13" || !exchange.content.isRead
        else { return }
        var problem = Problem(.upgradeRequired, "this route is a WebSocket", remedy: "use a WebSocket client")
        problem.headers = [.upgrade: "websocket", .secWebSocketVersion: "13"]
        throw problem
    }

    /// The next text or binary message; nil once the connection has closed.
    package func receive() async throws -> WebSocketFrame? {
        _ = try await open()
        defer { inbox.taken() }
        return await messages.next()
    }

    package func send(_ opcode: WebSocketOpcode, _ bytes: some Sequence<UInt8>) async throws {
        let (context, frame) = (try await open(), WebSocketFrame(fin: true, opcode: opcode, data: .init(bytes: bytes)))
        try await context.eventLoop.flatSubmit { context.value.writeAndFlush(NIOAny(frame)) }.get()
    }

    /// Begins the closing handshake. The connection closes when the client answers, or soon after.
    package func close(_ code: WebSocketErrorCode) async throws {
        let context = try await open()
        context.eventLoop.execute { (context.value.handler as? WebSocketHandler)?.close(code, context.value) }
    }

    private func open() async throws -> NIOLoopBound<ChannelHandlerContext> {
        let future = opened.withLock { opened in
            let future = opened ?? exchange.channel.eventLoop.submit { try self.upgrade() }
            opened = future
            exchange.detach()
            return future
        }
        return try await future.get()
    }

    /// The new handlers go in front of HTTP's, which then see no more data.
    private func upgrade() throws -> NIOLoopBound<ChannelHandlerContext> {
        let key = (exchange.headers[.secWebSocketKey] ?? "") + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
        var fields: HTTPFields = [
            .upgrade: "websocket", .connection: "Upgrade",
            .secWebSocketAccept: Data(Insecure.SHA1.hash(data: Array(key.utf8))).base64EncodedString(),
        ]
        if exchange.subprotocols.contains(Self.subprotocol[...]) { fields[.secWebSocketProtocol] = Self.subprotocol }
        let (channel, pipeline) = (exchange.channel, exchange.channel.pipeline.syncOperations)
        channel.writeAndFlush(
            HTTPResponsePart.head(HTTPResponse(status: .switchingProtocols, headerFields: fields)), promise: nil)
        let (encoder, handler) = (
            try pipeline.handler(type: HTTPResponseEncoder.self), WebSocketHandler(inbox, exchange.limits)
        )
        let handlers: [any ChannelHandler] = [
            WebSocketFrameEncoder(), ByteToMessageHandler(WebSocketFrameDecoder(maxFrameSize: HTTPLimits.message)),
            NIOWebSocketFrameAggregator(
                minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: 1024, maxAccumulatedFrameSize: HTTPLimits.message),
            handler,
        ]
        for added in handlers { try pipeline.addHandler(added, position: .before(encoder)) }
        return NIOLoopBound(try pipeline.context(handler: handler), eventLoop: channel.eventLoop)
    }
}

extension HTTPExchange {
    /// Those that a WebSocket client offers.
    package var subprotocols: [Substring] { headers[.secWebSocketProtocol]?.split { $0 == "," || $0 == " " } ?? [] }
}
