internal import NIOCore
internal import NIOWebSocket
internal import Synchronization

/// The messages of a WebSocket that have not been used yet. The socket is not read while several are waiting.
final class WebSocketInbox: Sendable {
    private static let capacity = 8

    fileprivate let messages: AsyncStream<WebSocketFrame>.Continuation
    private let channel: any Channel
    private let waiting = Atomic(0)

    init(_ messages: AsyncStream<WebSocketFrame>.Continuation, _ channel: any Channel) {
        (self.messages, self.channel) = (messages, channel)
    }

    fileprivate var isFull: Bool { waiting.load(ordering: .acquiring) >= Self.capacity }

    fileprivate func add(_ message: WebSocketFrame) {
        waiting.add(1, ordering: .releasing)
        messages.yield(message)
    }

    func taken() {
        if waiting.subtract(1, ordering: .acquiringAndReleasing).oldValue == Self.capacity { channel.read() }
    }
}

/// Passes a WebSocket's messages to its inbox, and handles its control frames.
final class WebSocketHandler: ChannelDuplexHandler {
    typealias InboundIn = WebSocketFrame
    typealias OutboundIn = Any
    typealias OutboundOut = WebSocketFrame

    private let inbox: WebSocketInbox
    private let limits: HTTPLimits
    private var timer: Scheduled<Void>?
    private var isClosing = false

    init(_ inbox: WebSocketInbox, _ limits: HTTPLimits) { (self.inbox, self.limits) = (inbox, limits) }

    func handlerAdded(context: ChannelHandlerContext) { schedulePing(context) }

    func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        inbox.messages.finish()
    }

    func read(context: ChannelHandlerContext) { if isClosing || !inbox.isFull { context.read() } }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame = unwrapInboundIn(data)
        switch frame.opcode {
        case .connectionClose:
            close(.normalClosure, context)
            context.close(promise: nil)
        case _ where isClosing: break
        case .text, .binary: inbox.add(frame)
        // A client that pings without reading must not fill this process's memory.
        case .ping: if context.channel.isWritable { send(.pong, frame.unmaskedData, context) }
        case .pong: break
        case _: close(.protocolError, context)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let isTooLarge =
            error as? NIOWebSocketError == .invalidFrameLength
            || error as? NIOWebSocketFrameAggregator.Error == .accumulatedFrameSizeIsTooLarge
        close(isTooLarge ? .messageTooLarge : .protocolError, context)
    }

    func close(_ code: WebSocketErrorCode, _ context: ChannelHandlerContext) {
        guard !isClosing else { return }
        isClosing = true
        var data = ByteBuffer()
        data.write(webSocketErrorCode: code)
        send(.connectionClose, data, context)
        context.read()
        timer?.cancel()
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: limits.request) { context.close(promise: nil) }
    }

    /// Pings keep proxies from closing the connection, and let TCP notice a client that is gone.
    private func schedulePing(_ context: ChannelHandlerContext) {
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: limits.heartbeat) {
            self.send(.ping, ByteBuffer(), context)
            self.schedulePing(context)
        }
    }

    private func send(_ opcode: WebSocketOpcode, _ data: ByteBuffer, _ context: ChannelHandlerContext) {
        context.writeAndFlush(wrapOutboundOut(WebSocketFrame(fin: true, opcode: opcode, data: data)), promise: nil)
    }
}
