internal import Glibc
internal import NIOCore
internal import NIOSSL

/// The last handler of a channel. It writes what it reads to its partner's channel, no faster than that takes it.
final class Splice: ChannelDuplexHandler {
    typealias InboundIn = NIOAny
    typealias OutboundIn = NIOAny

    private weak var partner: Splice?
    private var context: ChannelHandlerContext?
    private var lastWrite: EventLoopFuture<Void>?
    private var isReadHeld = false
    private var hasInputEnded = false
    private var hasFailed = false

    /// Both channels must be on one event loop.
    func join(_ other: Splice) {
        partner = other
        other.partner = self
    }

    /// From now on, neither channel's data or end reaches the other.
    func separate() {
        partner?.partner = nil
        partner = nil
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let partner else { return }
        partner.lastWrite = partner.context?.write(data)
    }

    func channelReadComplete(context: ChannelHandlerContext) { partner?.context?.flush() }

    func read(context: ChannelHandlerContext) {
        isReadHeld = partner?.context?.channel.isWritable == false
        if !isReadHeld { context.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if let partner, partner.isReadHeld, let other = partner.context { partner.read(context: other) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event as? ChannelEvent == .inputClosed, !hasInputEnded else { return }
        hasInputEnded = true
        guard let partner, !partner.hasInputEnded else {
            partner?.afterWrites { $0.close(promise: nil) }
            return afterWrites { $0.close(promise: nil) }
        }
        partner.afterWrites { $0.close(mode: .output, promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Many programs close TLS without an alert, and HTTP's framing shows a truncation.
        guard error as? NIOSSLError != .uncleanShutdown else { return }
        hasFailed = true
        partner?.afterWrites { $0.reset() }
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        if !hasFailed { partner?.afterWrites { $0.close(promise: nil) } }
    }

    private func afterWrites(_ action: @escaping @Sendable (any Channel) -> Void) {
        guard let context else { return }
        let channel = context.channel
        context.flush()
        (lastWrite ?? channel.eventLoop.makeSucceededVoidFuture()).whenComplete { _ in action(channel) }
    }
}

extension Channel {
    /// Closes it so that the peer sees an error, and not the end of the data.
    func reset() {
        _ = (self as? any SocketOptionProvider)?.setSoLinger(linger(l_onoff: 1, l_linger: 0))
        close(promise: nil)
    }
}
