internal import Glibc
internal import HTTPTypes
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Synchronization

/// A connection that carries plain bytes in both directions after one request. Either side can end its direction alone.
// Safe: only `read` touches the iterator, from one task at a time.
package final class RawStream: @unchecked Sendable {
    /// How long a client may take to close its side. Closing with input unread would send a reset.
    private static let lingering = TimeAmount.seconds(5)

    private let exchange: HTTPExchange
    private let head: ResponseHead
    private let inbox: AsyncStream<ByteBuffer>.Continuation
    private var input: AsyncStream<ByteBuffer>.Iterator
    private let opened = Mutex<EventLoopFuture<NIOLoopBound<ChannelHandlerContext>>?>(nil)

    /// Until ``open()``, the request can still be refused with an HTTP status.
    package convenience init(_ exchange: HTTPExchange, protocol name: String, type: String) {
        let upgrade = exchange.headers[.upgrade] == nil ? [] : [("Connection", "Upgrade"), ("Upgrade", name)]
        self.init(exchange, head: ResponseHead(upgrade.isEmpty ? 200 : 101, upgrade + [("Content-Type", type)]))
    }

    package init(_ exchange: HTTPExchange, head: ResponseHead) {
        let (stream, inbox) = AsyncStream<ByteBuffer>.makeStream()
        (self.exchange, self.inbox, input) = (exchange, inbox, stream.makeAsyncIterator())
        self.head = head
    }

    /// Sends the response's head, and gives the client a second to read it: some lose what arrives along with it.
    package func open() async throws {
        let channel = exchange.channel
        let isFirst = opened.withLock { opened in
            guard opened == nil else { return false }
            opened = channel.eventLoop.submit { [inbox] in
                let (handler, pipeline) = (RawHandler(inbox), channel.pipeline.syncOperations)
                try pipeline.addHandler(handler, position: .before(pipeline.handler(type: HTTPResponseEncoder.self)))
                return NIOLoopBound(try pipeline.context(handler: handler), eventLoop: channel.eventLoop)
            }
            return true
        }
        guard isFirst else { return }
        exchange.detach()
        try await write(head.encoded())
        for _ in 0..<500 {
            guard try await channel.eventLoop.submit({ try channel.hasUnreadOutput() }).get() else { return }
            // No event says that a peer has read.
            try await Task.sleep(for: .milliseconds(2))
        }
    }

    /// The client's next bytes, once it is open; nil at their end.
    package func read() async throws -> [UInt8]? {
        let buffer = await input.next()
        try Task.checkCancellation()
        withHandler { $0.taken($1) }
        return buffer.map { Array($0.readableBytesView) }
    }

    package func write(_ bytes: [UInt8]) async throws {
        guard let context = opened.withLock({ $0 }) else { throw ChannelError.inappropriateOperationForState }
        try await context.flatMap { $0.value.writeAndFlush(NIOAny(IOData.byteBuffer(ByteBuffer(bytes: bytes)))) }.get()
    }

    /// Ends the output, and closes the connection when the client has. It does nothing before ``open()``.
    package func close() {
        inbox.finish()
        withHandler { [channel = exchange.channel] _, context in
            context.close(mode: .output, promise: nil)
            let timer = context.eventLoop.scheduleTask(in: Self.lingering) { channel.close(promise: nil) }
            channel.closeFuture.whenComplete { _ in timer.cancel() }
        }
    }

    private func withHandler(_ body: @escaping @Sendable (RawHandler, ChannelHandlerContext) -> Void) {
        opened.withLock { $0 }?.whenSuccess { context in
            if let handler = context.value.handler as? RawHandler { body(handler, context.value) }
        }
    }
}

/// Takes the input away from HTTP's handlers, and reads only as fast as it is consumed.
private final class RawHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = IOData

    private static let mostQueued = 8
    private let inbox: AsyncStream<ByteBuffer>.Continuation
    private var queued = 0

    init(_ inbox: AsyncStream<ByteBuffer>.Continuation) { self.inbox = inbox }

    func handlerAdded(context: ChannelHandlerContext) { context.read() }
    func handlerRemoved(context: ChannelHandlerContext) { inbox.finish() }
    func channelReadComplete(context: ChannelHandlerContext) { read(context: context) }
    func read(context: ChannelHandlerContext) { if queued < Self.mostQueued { context.read() } }
    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .enqueued = inbox.yield(unwrapInboundIn(data)) { queued += 1 }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed { inbox.finish() }
    }

    func taken(_ context: ChannelHandlerContext) {
        queued -= 1
        read(context: context)
    }
}

extension Channel {
    fileprivate func hasUnreadOutput() throws -> Bool {
        try pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) { socket in
            var bytes: Int32 = 0
            return ioctl(socket, UInt(TIOCOUTQ), &bytes) == 0 && bytes > 0
        } ?? false
    }
}
