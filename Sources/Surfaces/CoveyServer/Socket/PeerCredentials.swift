internal import CoveyHTTP
internal import Glibc
internal import NIOCore
internal import NIOHPACK
internal import NIOHTTP2

/// Finds out who is at the other end of a Unix socket, and says so in the metadata of each of its calls.
enum PeerCredentials {

    /// Keeps a connection's peer.
    private final class Peer: ChannelInboundHandler, Sendable {
        typealias InboundIn = Any
        let uid: UInt32
        /// What it may do on this host; nil where the kernel does not say.
        let rights: HostRights?
        init(uid: UInt32, rights: HostRights?) {
            self.uid = uid
            self.rights = rights
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) { context.fireChannelRead(data) }
    }

    /// Replaces our metadata keys in the headers of a call.
    private final class Stamp: ChannelInboundHandler {
        typealias InboundIn = HTTP2Frame.FramePayload
        typealias InboundOut = HTTP2Frame.FramePayload
        private let peer: Peer?
        init(_ peer: Peer?) { self.peer = peer }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            switch unwrapInboundIn(data) {
            case .headers(var headers):
                headers.headers.remove(name: CallChain.peerKey)
                headers.headers.remove(name: CallChain.rightsKey)
                if let peer {
                    headers.headers.add(name: CallChain.peerKey, value: String(peer.uid))
                    if let rights = peer.rights { headers.headers.add(name: CallChain.rightsKey, value: rights.text) }
                }
                context.fireChannelRead(wrapInboundOut(.headers(headers)))
            case let other: context.fireChannelRead(wrapInboundOut(other))
            }
        }
    }

    /// Asks the kernel who connected. A connection whose peer cannot be known is served as nobody's, and refused
    /// call by call.
    @Sendable static func accepted(_ connection: any Channel) -> EventLoopFuture<Void> {
        UnixPeer.of(connection).flatMapThrowing { peer in
            guard let peer else { return }
            let rights = peer.groups.map { HostRights(uid: peer.uid, gid: peer.gid, groups: $0) }
            try connection.pipeline.syncOperations.addHandler(Peer(uid: peer.uid, rights: rights))
        }
    }

    /// Puts the stamp before everything else in a call's pipeline.
    @Sendable static func opened(_ stream: any Channel) -> EventLoopFuture<Void> {
        stream.eventLoop.makeCompletedFuture {
            let peer: Peer?
            do {
                peer = try stream.parent?.pipeline.syncOperations.handler(type: Peer.self)
            } catch { peer = nil }
            try stream.pipeline.syncOperations.addHandler(Stamp(peer), position: .first)
        }
    }
}
