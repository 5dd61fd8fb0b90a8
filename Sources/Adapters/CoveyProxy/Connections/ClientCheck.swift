internal import CoveyModel
internal import NIOCore
internal import NIOSSL

/// Logs a guest that ends its TLS connection before it has sent anything. Some clients reject a certificate that way.
final class ClientCheck: ChannelInboundHandler {
    typealias InboundIn = NIOAny

    private let connection: Connection
    private let name: String
    private var isSettled = false

    init(_ connection: Connection, name: String) {
        self.connection = connection
        self.name = name
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        isSettled = true
        context.fireChannelRead(data)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if case .handshakeFailed? = error as? NIOSSLError { report("during the TLS handshake") } else { reportEnd() }
        context.fireErrorCaught(error)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed { reportEnd() }
        context.fireUserInboundEventTriggered(event)
    }

    private func reportEnd() { report("before its first request") }

    private func report(_ time: String) {
        guard !isSettled else { return }
        isSettled = true
        connection.log("https", .failed, name: name, "the client gave up \(time); it may not trust Covey's CA")
    }
}
