internal import CoveyPKI
internal import NIOCore
internal import NIOSSL
internal import NIOTLS

/// Waits for the TLS handshake with a server, and checks that its certificate is for a name.
final class ServerCheck: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let name: String
    private var done: ((_ problem: String?) -> Void)?
    private var deadline: Scheduled<Void>?
    private var isVerified = false

    init(name: String, done: @escaping (_ problem: String?) -> Void) {
        self.name = name
        self.done = done
    }

    func handlerAdded(context: ChannelHandlerContext) {
        deadline = context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(30)) {
            self.finish("the server's TLS handshake timed out")
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) { deadline?.cancel() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { if isVerified { context.fireChannelRead(data) } }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .handshakeCompleted? = event as? TLSUserEvent else {
            return context.fireUserInboundEventTriggered(event)
        }
        do {
            // NIOSSL also accepts a certificate for the server's address, which the guest has chosen.
            let bytes = try context.pipeline.syncOperations.nioSSL_peerCertificate()?.toDERBytes() ?? []
            isVerified = try PeerCertificate(der: bytes).isIssued(for: name)
            finish(isVerified ? nil : "the server's certificate is for another name")
        } catch { finish("the server's certificate cannot be read") }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        finish("the server's certificate or TLS was not accepted: \(error)")
        context.fireErrorCaught(error)
    }

    private func finish(_ problem: String?) {
        deadline?.cancel()
        done.take()?(problem)
    }
}
