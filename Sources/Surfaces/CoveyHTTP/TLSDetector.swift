internal import NIOCore
internal import NIOSSL

/// Adds TLS to a connection whose first byte begins a handshake, which no HTTP request does.
final class TLSDetector: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    private static let handshake: UInt8 = 0x16
    private let tls: NIOSSLContext

    init(_ tls: NIOSSLContext) { self.tls = tls }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let pipeline = context.pipeline.syncOperations
        if unwrapInboundIn(data).readableBytesView.first == Self.handshake {
            do { try pipeline.addHandler(NIOSSLServerHandler(context: tls), position: .after(self)) } catch {
                return context.close(promise: nil)
            }
        }
        context.fireChannelRead(data)
        pipeline.removeHandler(context: context, promise: nil)
    }
}
