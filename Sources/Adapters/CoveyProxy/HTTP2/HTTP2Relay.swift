internal import CoveyModel
internal import NIOCore
internal import NIOHTTP2

/// Gives each HTTP/2 stream of a guest one of its own to the server, and ends the two connections together.
final class HTTP2Relay: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame
    typealias OutboundOut = HTTP2Frame

    /// The last handler of the server's connection.
    private final class ServerEnd: ChannelInboundHandler {
        typealias InboundIn = HTTP2Frame

        weak var relay: HTTP2Relay?

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            if case .goAway(let last, _, _) = Self.unwrapInboundIn(data).payload { relay?.drain(accepted: last) }
        }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            if event as? ChannelEvent == .inputClosed { context.close(promise: nil) }
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            relay?.fail(context, error, "server")
        }

        func channelInactive(context: ChannelHandlerContext) { relay?.serverClosed() }
    }

    let connection: Connection
    let verifiedName: String?
    /// After the server's GOAWAY, the last stream that it may have acted on.
    private(set) var lastAccepted: HTTP2StreamID?
    private let server: any Channel
    private let multiplexer: NIOHTTP2Handler.StreamMultiplexer
    private var context: ChannelHandlerContext?
    private var streams: [HTTP2StreamID: StreamRelay] = [:]
    private var lastStream = HTTP2StreamID.rootStream
    private var isDraining = false

    init(_ connection: Connection, verifiedName: String?, server link: ServerLink) throws {
        self.connection = connection
        self.verifiedName = verifiedName
        server = link.channel
        let codec = Self.codec(.client, on: server.eventLoop) { $0.close() }
        let end = ServerEnd()
        try link.add([codec, end])
        multiplexer = try codec.syncMultiplexer()
        end.relay = self
    }

    var kind: String { verifiedName == nil ? "http" : "https" }

    var guestHandlers: [any ChannelHandler] {
        let bound = NIOLoopBound({ [weak self] in self?.accept($0) }, eventLoop: server.eventLoop)
        return [Self.codec(.server, on: server.eventLoop) { bound.value($0) ?? $0.close() }, self]
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        streams = [:]
    }

    /// The codec has answered the frames of the connection itself.
    func channelRead(context: ChannelHandlerContext, data: NIOAny) {}

    func channelInactive(context: ChannelHandlerContext) { server.close(promise: nil) }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed { context.close(promise: nil) }
        guard event is RulesChanged, let route = connection.route else { return }
        for stream in streams.values { stream.check(route) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { fail(context, error, "client") }

    /// The error of a stream ends only that stream.
    private func fail(_ context: ChannelHandlerContext, _ error: any Error, _ peer: String) {
        if error is NIOHTTP2Errors.StreamError { return }
        if error is any NIOHTTP2Error {
            connection.log(kind, .failed, name: verifiedName, "the \(peer)'s HTTP/2 is not valid: \(type(of: error))")
        }
        context.close(promise: nil)
    }

    private static func codec(
        _ mode: NIOHTTP2Handler.ParserMode, on loop: any EventLoop,
        accept: @escaping @Sendable (any Channel) -> EventLoopFuture<Void>
    ) -> NIOHTTP2Handler {
        // What the proxy may have to buffer for a stream. The server is far away, and the guest is not.
        let window = mode == .client ? 512 << 10 : 128 << 10
        var connection = NIOHTTP2Handler.ConnectionConfiguration()
        connection.initialSettings = [
            HTTP2Setting(parameter: .initialWindowSize, value: window),
            HTTP2Setting(parameter: .maxHeaderListSize, value: 128 << 10),
            mode == .client
                ? HTTP2Setting(parameter: .enablePush, value: 0)
                : HTTP2Setting(parameter: .maxConcurrentStreams, value: 256),
        ]
        connection.targetWindowSize = 4 << 20
        connection.maximumSequentialContinuationFrames = 16
        connection.maximumRecentlyResetStreams = 1024
        // gRPC pings to measure the bandwidth, and resets each call that is cancelled.
        connection.controlFrameRateLimit.maximumCount = 30_000
        var stream = NIOHTTP2Handler.StreamConfiguration()
        stream.targetWindowSize = window
        stream.outboundBufferSizeHighWatermark = 64 << 10
        stream.outboundBufferSizeLowWatermark = 32 << 10
        stream.streamResetFrameRateLimit.maximumCount = 30_000
        return NIOHTTP2Handler(
            mode: mode, eventLoop: loop, connectionConfiguration: connection, streamConfiguration: stream,
            inboundStreamInitializer: accept)
    }

    /// The guest's frames wait until the server's stream exists, which sends nothing before its first frame.
    private func accept(_ guest: any Channel) -> EventLoopFuture<Void> {
        guard let id = guest.streamID else { return guest.close() }
        let stream = StreamRelay(self, isCounted: connection.count(stream: guest))
        lastStream = max(lastStream, id)
        streams[id] = stream
        guest.closeFuture.assumeIsolated().whenComplete { [weak self] _ in
            stream.guestClosed()
            self?.streams[id] = nil
            self?.closeIfDone()
        }
        let bound = NIOLoopBound(stream, eventLoop: guest.eventLoop)
        return multiplexer.createStreamChannel { server in
            server.eventLoop.makeCompletedFuture { try bound.value.install(guest: guest, server: server) }
        }.map { _ in }
    }

    /// Tells the guest to use another connection for its next requests.
    private func drain(accepted: HTTP2StreamID?) {
        lastAccepted = accepted ?? lastAccepted
        guard !isDraining else { return }
        isDraining = true
        let frame = HTTP2Frame(
            streamID: .rootStream, payload: .goAway(lastStreamID: lastStream, errorCode: .noError, opaqueData: nil))
        context?.writeAndFlush(Self.wrapOutboundOut(frame), promise: nil)
    }

    private func serverClosed() {
        drain(accepted: nil)
        closeIfDone()
    }

    /// The guest may not have read all that a server has sent before it closed.
    private func closeIfDone() {
        guard streams.isEmpty, !server.isActive, let guest = context?.channel else { return }
        guest.close(mode: .output, promise: nil)
        let deadline = guest.eventLoop.scheduleTask(in: .seconds(30)) { guest.close(promise: nil) }
        guest.closeFuture.whenComplete { _ in deadline.cancel() }
    }
}

extension Channel {
    /// Nil for a stream that has not been opened.
    var streamID: HTTP2StreamID? { try? syncOptions?.getOption(HTTP2StreamChannelOptions.streamID) }
}
