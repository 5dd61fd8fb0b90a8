internal import CoveyModel
internal import NIOCore
internal import NIOHPACK
internal import NIOHTTP1
internal import NIOHTTP2

/// Checks the request of one HTTP/2 stream, and passes it to the server and the response back, with their trailers.
final class StreamRelay: ChannelDuplexHandler {
    typealias InboundIn = HTTP2Frame.FramePayload
    typealias InboundOut = HTTP2Frame.FramePayload
    typealias OutboundIn = HTTP2Frame.FramePayload
    typealias OutboundOut = HTTP2Frame.FramePayload

    private let relay: HTTP2Relay
    private let isCounted: Bool
    private var context: ChannelHandlerContext?
    private var server: (any Channel)?
    private var serverID: HTTP2StreamID?
    private var request: CheckedRequest?
    private var search = BodySearch()
    private var isAnswering = false
    private var hasRequestEnded = false
    private var hasResponseEnded = false
    /// Whether nothing more is relayed.
    private var isOver = false
    /// Why the server has reset its stream.
    private var serverReset: HTTP2ErrorCode?
    private var lastWrite: EventLoopFuture<Void>?

    /// - Parameter isCounted: False if the VM has too many streams.
    init(_ relay: HTTP2Relay, isCounted: Bool) {
        self.relay = relay
        self.isCounted = isCounted
    }

    func install(guest: any Channel, server: any Channel) throws {
        guard !isOver else { throw ChannelError.ioOnClosedChannel }
        let guestEnd = Splice()
        let serverEnd = Splice()
        guestEnd.join(serverEnd)
        try guest.pipeline.syncOperations.addHandlers(self, guestEnd)
        try server.pipeline.syncOperations.addHandler(serverEnd)
        self.server = server
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    /// What the server has not taken yet is dropped.
    func guestClosed() {
        isOver = true
        server.take()?.close(promise: nil)
    }

    /// Ends the stream unless a changed route allows it too.
    func check(_ route: Route) {
        guard !isOver, request?.isAllowed(on: route, isTLS: relay.verifiedName != nil) == false else { return }
        log(.failed, "its rule or secret was removed")
        reset(.cancel)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch Self.unwrapInboundIn(data) {
        case .headers(let frame):
            hasRequestEnded = frame.endStream
            guard !isOver, let headers = request == nil ? begin(frame.headers) : Self.trailers(frame.headers) else {
                return
            }
            context.fireChannelRead(Self.wrapInboundOut(.headers(.init(headers: headers, endStream: frame.endStream))))
        case .data(let frame):
            hasRequestEnded = frame.endStream
            guard !isOver, request != nil, case .byteBuffer(let bytes) = frame.data else { return }
            if search.finds(in: bytes) { log(.allowed, BodySearch.finding) }
            context.fireChannelRead(Self.wrapInboundOut(.data(.init(data: frame.data, endStream: frame.endStream))))
        default: break
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
        serverID = serverID ?? server?.streamID
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if error is NIOHTTP2Errors.StreamClosed { isOver = true } else { reset(.protocolError) }
    }

    /// The frames of the server. Its windows and priorities are its own connection's.
    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        switch Self.unwrapOutboundIn(data) {
        case .headers(let frame) where !isOver:
            var fields = HTTPHeaders(frame.headers.map { ($0.name, $0.value) })
            request?.secrets.hide(in: &fields)
            // HTTP/3 would go around the proxy.
            fields.remove(name: "alt-svc")
            isAnswering = true
            hasResponseEnded = frame.endStream
            let headers = HPACKHeaders(Array(fields))
            context.write(
                Self.wrapOutboundOut(.headers(.init(headers: headers, endStream: frame.endStream))), promise: promise)
        case .data(let frame) where !isOver:
            hasResponseEnded = frame.endStream
            context.write(
                Self.wrapOutboundOut(.data(.init(data: frame.data, endStream: frame.endStream))), promise: promise)
        case let other:
            if case .rstStream(let code) = other { serverReset = code }
            // The stream is closed after the last write, so this one has to wait for those before it.
            if let promise { (lastWrite ?? context.eventLoop.makeSucceededVoidFuture()).cascade(to: promise) }
            return
        }
        lastWrite = promise?.futureResult
    }

    /// The server's stream has ended, and the guest has been sent all of it.
    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if let promise { context.channel.closeFuture.cascade(to: promise) }
        guard !isOver else { return }
        if hasResponseEnded { return hasRequestEnded ? () : reset(.noError) }
        // A client repeats a request that the server has not acted on.
        let isUnprocessed = relay.lastAccepted.map { serverID ?? .maxID > $0 } ?? false
        let code = isUnprocessed ? .refusedStream : serverReset ?? .internalError
        if !isAnswering, code != .refusedStream { log(.failed, Explanation.unanswered) }
        reset(code)
    }

    /// Returns the headers for the server, or nil if the request is refused.
    private func begin(_ headers: HPACKHeaders) -> HPACKHeaders? {
        guard let route = relay.connection.route else { return nil }
        do throws(CheckedRequest.Refusal) {
            guard isCounted else {
                let reason =
                    "the VM has reached its limit of \(ProxyState.mostStreamsPerVM) HTTP/2 streams through the proxy"
                throw CheckedRequest.Refusal(status: .serviceUnavailable, reason: reason, name: relay.verifiedName)
            }
            let head = try HTTPRequestHead(http2: headers, isTLS: relay.verifiedName != nil)
            let checked = try CheckedRequest(head, on: route, verifiedName: relay.verifiedName)
            request = checked
            log(.allowed, checked.secrets.detail)
            return HPACKHeaders(checked.head, replacing: headers)
        } catch {
            refuse(error)
            return nil
        }
    }

    private static func trailers(_ headers: HPACKHeaders) -> HPACKHeaders {
        let kept = headers.filter { !HeaderRule.reserved.contains($0.name) && HPACKHeaders.isPlain($0.value) }
        return HPACKHeaders(kept.map { ($0.name, $0.value) })
    }

    private func refuse(_ refusal: CheckedRequest.Refusal) {
        relay.connection.log(relay.kind, .denied, name: refusal.name ?? relay.verifiedName, refusal.reason)
        isOver = true
        let headers: HPACKHeaders = [":status": "\(refusal.status.code)", "content-type": "text/plain"]
        let body = IOData.byteBuffer(ByteBuffer(string: "covey: \(refusal.reason)\n"))
        context?.write(Self.wrapOutboundOut(.headers(.init(headers: headers))), promise: nil)
        context?.writeAndFlush(Self.wrapOutboundOut(.data(.init(data: body, endStream: true))), promise: nil)
    }

    private func reset(_ code: HTTP2ErrorCode) {
        guard !isOver else { return }
        isOver = true
        context?.writeAndFlush(Self.wrapOutboundOut(.rstStream(code)), promise: nil)
    }

    private func log(_ verdict: ConnectionAttempt.Verdict, _ detail: String?) {
        relay.connection.log(relay.kind, verdict, name: request?.name ?? relay.verifiedName, detail)
    }
}
