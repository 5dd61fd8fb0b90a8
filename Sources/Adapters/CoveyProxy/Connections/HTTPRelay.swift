internal import CoveyModel
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL

/// Checks each request of a guest, and streams it to the server and the response back.
final class HTTPRelay: ChannelDuplexHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPClientRequestPart
    typealias OutboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    private static let mostPipelined = 64

    private let connection: Connection
    private let verifiedName: String?
    private let requests = UpgradableDecoder<HTTPRequestHead, HTTPServerResponsePart>()
    private let responses = UpgradableDecoder<HTTPResponseHead, HTTPClientRequestPart>()
    /// The requests whose responses have not ended.
    private var pending = CircularBuffer<CheckedRequest>()
    private var status = HTTPResponseStatus.ok
    /// Whether no request may follow, as after one that asks for an upgrade.
    private var isLastRequest = false
    private var isDiscarding = false
    /// Whether the first pending request has a part of its response.
    private var isAnswering = false
    private var search = BodySearch()
    /// It is sent after the pending responses.
    private var refusal: CheckedRequest.Refusal?

    init(_ connection: Connection, verifiedName: String?) {
        self.connection = connection
        self.verifiedName = verifiedName
    }

    var guestHandlers: [any ChannelHandler] {
        var configuration = HTTPResponseEncoder.Configuration()
        configuration.automaticallySetFramingHeaders = false
        return [HTTPResponseEncoder(configuration: configuration), requests.handler, self]
    }

    var serverHandlers: [any ChannelHandler] {
        var configuration = HTTPRequestEncoder.Configuration()
        configuration.automaticallySetFramingHeaders = false
        return [HTTPRequestEncoder(configuration: configuration), responses.handler]
    }

    private var kind: String { verifiedName == nil ? "http" : "https" }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isDiscarding else { return }
        switch Self.unwrapInboundIn(data) {
        case .head(let head): begin(head, context)
        case .body(let bytes):
            if search.finds(in: bytes) { connection.log(kind, .allowed, name: pending.last?.name, BodySearch.finding) }
            context.fireChannelRead(Self.wrapInboundOut(.body(.byteBuffer(bytes))))
        case .end(let trailers):
            let kept = trailers?.filter { !HeaderRule.reserved.contains($0.name.lowercased()) }
            context.fireChannelRead(Self.wrapInboundOut(.end(kept.map { HTTPHeaders($0) })))
        }
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        switch Self.unwrapOutboundIn(data) {
        case .head(var head):
            status = head.status
            isAnswering = true
            let isUpgrade = status == .switchingProtocols
            guard let request = pending.first, head.headers.normalizeFraming(head.version),
                !isUpgrade || request.head.headers.contains(name: "upgrade")
            else {
                promise?.fail(ChannelError.ioOnClosedChannel)
                return fail("the server's response is not valid")
            }
            request.secrets.hide(in: &head.headers)
            // HTTP/3 would go around the proxy.
            head.headers.remove(name: "alt-svc")
            if isUpgrade { head.headers.remove(name: "transfer-encoding") }
            if isLastRequest, pending.count == 1, status.code >= 200 {
                head.headers.replaceOrAdd(name: "Connection", value: "close")
            }
            context.write(Self.wrapOutboundOut(.head(head)), promise: promise)
        case .body(let bytes): context.write(Self.wrapOutboundOut(.body(.byteBuffer(bytes))), promise: promise)
        case .end(let trailers): endResponse(trailers ?? [:], context, promise)
        }
    }

    /// Only the end of the server's connection closes the guest's while a request is pending.
    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if let request = pending.first, !isAnswering, !isDiscarding, connection.route != nil {
            isDiscarding = true
            connection.log(kind, .failed, name: request.name, Explanation.unanswered)
        }
        context.close(mode: mode, promise: promise)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event is RulesChanged, let route = connection.route else {
            return context.fireUserInboundEventTriggered(event)
        }
        if !pending.allSatisfy({ $0.isAllowed(on: route, isTLS: verifiedName != nil) }) {
            fail("its rule or secret was removed")
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let error = error as? HTTPParserError, error != .invalidEOFState {
            connection.log(kind, .failed, name: verifiedName, "the request is not valid HTTP/1: \(error)")
        }
        if !(error is NIOSSLError) { isDiscarding = true }
        context.fireErrorCaught(error)
    }

    private func begin(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
        guard let route = connection.route, !isLastRequest, pending.count < Self.mostPipelined else {
            return fail("too many pipelined requests")
        }
        do {
            let request = try CheckedRequest(head, on: route, verifiedName: verifiedName)
            isLastRequest = head.headers.contains(name: "upgrade") || request.hasUnexpectedBody
            pending.append(request)
            search = BodySearch()
            responses.http.write(data: .head(request.head))
            context.fireChannelRead(Self.wrapInboundOut(.head(request.head)))
            connection.log(kind, .allowed, name: request.name, request.secrets.detail)
        } catch {
            connection.log(kind, .denied, name: error.name, error.reason)
            isDiscarding = true
            refusal = error
            if pending.isEmpty { finish(context) }
        }
    }

    private func endResponse(
        _ trailers: HTTPHeaders, _ context: ChannelHandlerContext, _ promise: EventLoopPromise<Void>?
    ) {
        var trailers = trailers
        pending.first?.secrets.hide(in: &trailers)
        // Without a body there is no last chunk, whatever the headers say.
        let hasBody = pending.first?.head.method != .HEAD && ![101, 204, 304].contains(status.code)
        context.write(
            Self.wrapOutboundOut(hasBody ? .end(trailers) : .body(.byteBuffer(ByteBuffer()))), promise: promise)
        if status == .switchingProtocols {
            requests.isUpgraded = true
            responses.isUpgraded = true
            return
        }
        _ = pending.popFirst()
        isAnswering = false
        if pending.isEmpty, isLastRequest || refusal != nil { finish(context) }
    }

    /// Sends the refusal if there is one, and closes. The delay lets a client that is still sending read the response.
    private func finish(_ context: ChannelHandlerContext) {
        var body = ByteBuffer()
        if let refusal = refusal.take() {
            body.writeString("covey: \(refusal.reason)\n")
            let headers: HTTPHeaders = [
                "Content-Type": "text/plain", "Content-Length": "\(body.readableBytes)", "Connection": "close",
            ]
            context.write(
                Self.wrapOutboundOut(
                    .head(HTTPResponseHead(version: .http1_1, status: refusal.status, headers: headers))), promise: nil)
        }
        context.writeAndFlush(Self.wrapOutboundOut(.body(.byteBuffer(body)))).whenComplete {
            [guest = context.channel] _ in
            guest.close(mode: .output, promise: nil)
            let deadline = guest.eventLoop.scheduleTask(in: .seconds(5)) { guest.close(promise: nil) }
            guest.closeFuture.whenComplete { _ in deadline.cancel() }
        }
    }

    private func fail(_ reason: String) {
        isDiscarding = true
        connection.log(kind, .failed, name: verifiedName ?? pending.first?.name, reason)
        connection.reset()
    }
}
