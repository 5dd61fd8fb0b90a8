internal import CoveyAPI
internal import CoveySystem
internal import HTTPTypes
internal import NIOCore
internal import NIOHTTP1
internal import NIOHTTPTypes

/// Answers requests whose head is malformed or slow, and closes connections that are idle or finished.
final class ConnectionGuard: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPRequestPart
    typealias OutboundIn = HTTPResponsePart
    typealias OutboundOut = HTTPResponsePart

    /// How long a connection stays open after its last response. Closing it at once, with input unread, would send a
    /// reset that can destroy the response.
    private static let lingering = TimeAmount.seconds(2)

    private enum State { case idle, awaitingHead, serving, closing }

    private let limits: HTTPLimits
    private var state = State.idle
    private var unanswered = 0
    private var hasReadPart = false
    private var isLastResponse = false
    private var timer: Scheduled<Void>?

    init(_ limits: HTTPLimits) { self.limits = limits }

    func handlerAdded(context: ChannelHandlerContext) {
        if let open = limits.open {
            open.use { $0 += 1 }
            context.channel.closeFuture.whenComplete { _ in open.use { $0 -= 1 } }
        }
        awaitRequest(context)
    }

    func handlerRemoved(context: ChannelHandlerContext) { timer?.cancel() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard state != .closing else { return }
        hasReadPart = true
        if case .head = unwrapInboundIn(data) {
            (state, unanswered) = (.serving, unanswered + 1)
            timer?.cancel()
        }
        context.fireChannelRead(data)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        defer { hasReadPart = false }
        if state == .closing { return context.read() }
        if state == .idle, !hasReadPart {
            state = .awaitingHead
            let problem = Problem(.requestTimeout, "the request's headers did not arrive within \(limits.request.text)")
            schedule(context, in: limits.request) { self.refuse(problem, context) }
        }
        context.fireChannelReadComplete()
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        switch unwrapOutboundIn(data) {
        case .head(let head): isLastResponse = head.headerFields[.connection] == "close"
        case .body: break
        case .end where isLastResponse:
            state = .closing
            close(context, in: limits.idle)
            let written = promise ?? context.eventLoop.makePromise()
            written.futureResult.assumeIsolated().whenComplete { _ in
                self.close(context, in: Self.lingering)
                context.close(mode: .output, promise: nil)
            }
            context.writeAndFlush(data, promise: written)
            return context.read()
        case .end:
            unanswered -= 1
            if unanswered == 0 {
                state = .idle
                awaitRequest(context)
            }
        }
        context.write(data, promise: promise)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let problem =
            if error as? HTTPParserError == .headerOverflow {
                Problem(
                    .requestHeaderFieldsTooLarge, "the URL or the headers are too large",
                    remedy: "send at most \(HTTPLimits.headers) headers of \(HTTPLimits.field >> 10) KiB each, "
                        + "and \(HTTPLimits.head >> 10) KiB in all")
            } else {
                error as? Problem ?? Problem(.badRequest, "the request is not valid HTTP/1.1: \(error)")
            }
        switch state {
        case .idle, .awaitingHead: refuse(problem, context)
        // Whoever reads the body gets it.
        case .serving: context.fireErrorCaught(problem)
        case .closing: break
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        // A client that has stopped sending has most likely left, but may be waiting for a quick response.
        if event as? ChannelEvent == .inputClosed { close(context, in: state == .serving ? Self.lingering : .zero) }
        context.fireUserInboundEventTriggered(event)
    }

    private func awaitRequest(_ context: ChannelHandlerContext) {
        schedule(context, in: limits.idle) {
            let hasRoom = self.limits.open?.use { $0 < HTTPLimits.connections * 3 / 4 } ?? false
            if hasRoom { self.awaitRequest(context) } else { context.close(promise: nil) }
        }
    }

    private func refuse(_ problem: Problem, _ context: ChannelHandlerContext) {
        let body = ByteBuffer(string: problem.json.compactJSON + "\n")
        let fields: HTTPFields = [
            .contentType: Problem.mediaType, .contentLength: "\(body.readableBytes)", .connection: "close",
        ]
        for part in [.head(HTTPResponse(status: problem.status, headerFields: fields)), .body(body), .end(nil)]
            as [HTTPResponsePart]
        { write(context: context, data: wrapOutboundOut(part), promise: nil) }
    }

    private func close(_ context: ChannelHandlerContext, in delay: TimeAmount) {
        schedule(context, in: delay) { context.close(promise: nil) }
    }

    private func schedule(_ context: ChannelHandlerContext, in delay: TimeAmount, _ action: @escaping () -> Void) {
        timer?.cancel()
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: delay, action)
    }
}

extension TimeAmount {
    var text: String { "\(nanoseconds / 1_000_000_000) s" }
}
