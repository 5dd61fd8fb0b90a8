internal import CoveyPKI
internal import NIOCore
internal import NIOSSL
internal import NIOTLS

/// Waits for the TLS handshake with a server, and checks that its certificate is for a name.
final class ServerCheck: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    enum Outcome {
        case verified(isHTTP2: Bool)
        case failed(String)
    }

    private let name: String
    private var done: ((Outcome) -> Void)?
    private var deadline: Scheduled<Void>?
    private var isVerified = false

    init(name: String, done: @escaping (Outcome) -> Void) {
        self.name = name
        self.done = done
    }

    func handlerAdded(context: ChannelHandlerContext) {
        deadline = context.eventLoop.assumeIsolated().scheduleTask(in: .seconds(30)) {
            self.finish(.failed("the server's TLS handshake timed out"))
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) { deadline?.cancel() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { if isVerified { context.fireChannelRead(data) } }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard case .handshakeCompleted(let chosen)? = event as? TLSUserEvent else {
            return context.fireUserInboundEventTriggered(event)
        }
        do {
            // NIOSSL also accepts a certificate for the server's address, which the guest has chosen.
            let bytes = try context.pipeline.syncOperations.nioSSL_peerCertificate()?.toDERBytes() ?? []
            isVerified = try PeerCertificate(der: bytes).isIssued(for: name)
            finish(
                isVerified
                    ? .verified(isHTTP2: chosen == "h2") : .failed("the server's certificate is for another name"))
        } catch { finish(.failed("the server's certificate cannot be read")) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        finish(.failed(Explanation.ofServerHandshake(error)))
        context.fireErrorCaught(error)
    }

    private func finish(_ outcome: Outcome) {
        deadline?.cancel()
        done.take()?(outcome)
    }
}
