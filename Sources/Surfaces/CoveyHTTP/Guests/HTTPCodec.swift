internal import NIOCore
internal import NIOEmbedded
internal import NIOHTTP1
internal import NIOPosix

/// NIO's HTTP/1.1 handlers for one exchange on a byte stream that is not a socket.
final class HTTPCodec: Sendable {
    enum Side { case client, server }

    /// What some bytes have added to a message.
    struct Decoded: Sendable {
        var request: HTTPRequestHead?
        var response: HTTPResponseHead?
        var body: [UInt8] = []
        var isComplete = false
        var isMalformed = false
    }

    private let side: Side
    /// An embedded channel must be created, used and released on one thread.
    private let box = NIOLoopBoundBox.makeEmptyBox(
        valueType: EmbeddedChannel.self, eventLoop: MultiThreadedEventLoopGroup.singleton.next())

    init(_ side: Side) { self.side = side }

    deinit {
        // An exchange that was abandoned ends with an error.
        box.eventLoop.execute { [box] in _ = try? box.value.take()?.finish(acceptAlreadyClosed: true) }
    }

    func encode(_ part: HTTPClientRequestPart) async throws -> [UInt8] {
        try await withChannel { try $0.bytes(of: part) }
    }

    /// Nil is the end of the stream. After a switch of protocols, the body has the bytes that followed the head.
    func decode(_ bytes: [UInt8]?) async throws -> Decoded {
        try await withChannel { [side] channel in
            var decoded = Decoded()
            if let bytes {
                channel.pipeline.fireChannelRead(ByteBuffer(bytes: bytes))
            } else {
                channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
            }
            do { try channel.throwIfErrorCaught() } catch { decoded.isMalformed = true }
            switch side {
            case .server: decoded.request = try Self.collect(from: channel, into: &decoded)
            case .client: decoded.response = try Self.collect(from: channel, into: &decoded)
            }
            if decoded.response?.status == .switchingProtocols { decoded.body += try Self.leftOver(in: channel) }
            return decoded
        }
    }

    private static func collect<Head: Equatable>(from channel: EmbeddedChannel, into decoded: inout Decoded) throws
        -> Head?
    {
        var head: Head?
        while !decoded.isComplete, let part = try channel.readInbound(as: HTTPPart<Head, ByteBuffer>.self) {
            switch part {
            case .head(let found): head = found
            case .body(let buffer): buffer.withUnsafeReadableBytes { decoded.body += $0 }
            case .end: decoded.isComplete = true
            }
        }
        return head
    }

    private static func leftOver(in channel: EmbeddedChannel) throws -> [UInt8] {
        let pipeline = channel.pipeline.syncOperations
        pipeline.removeHandler(try pipeline.handler(type: ByteToMessageHandler<HTTPResponseDecoder>.self), promise: nil)
        channel.embeddedEventLoop.run()
        return try channel.readInbound(as: ByteBuffer.self).map { Array(buffer: $0) } ?? []
    }

    private func withChannel<T: Sendable>(_ body: @escaping @Sendable (EmbeddedChannel) throws -> T) async throws -> T {
        try await box.eventLoop.submit { [self] in
            let channel = box.value ?? EmbeddedChannel(handlers: makeHandlers())
            box.value = channel
            return try body(channel)
        }.get()
    }

    private func makeHandlers() -> [any ChannelHandler] {
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderFieldSize = HTTPLimits.field
        limits.maxHeaderFieldCount = HTTPLimits.headers
        guard side == .client else { return [ByteToMessageHandler(HTTPRequestDecoder(limitConfiguration: limits))] }
        var framing = HTTPRequestEncoder.Configuration()
        framing.automaticallySetFramingHeaders = false
        // The listener has checked what is passed on. NIO's validator would refuse URLs that browsers send, such as `?q={a|b}`.
        return [
            HTTPRequestEncoder(configuration: framing),
            ByteToMessageHandler(HTTPResponseDecoder(leftOverBytesStrategy: .forwardBytes, limitConfiguration: limits)),
        ]
    }
}

extension EmbeddedChannel {
    /// What its handlers make of a message's part.
    func bytes(of part: some Sendable) throws -> [UInt8] {
        try writeOutbound(part)
        var bytes: [UInt8] = []
        while let buffer = try readOutbound(as: ByteBuffer.self) { buffer.withUnsafeReadableBytes { bytes += $0 } }
        return bytes
    }
}
