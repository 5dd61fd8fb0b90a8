internal import Glibc
internal import NIOCore
internal import NIOHPACK
internal import NIOHTTP2

/// Finds out who is at the other end of a Unix socket, and says so in the metadata of each of its calls.
enum PeerCredentials {
    /// What `SO_PEERCRED` answers (unix(7)); Glibc's module lacks it.
    private struct Credentials {
        var pid: Int32 = 0
        var uid: UInt32 = .max
        var gid: UInt32 = .max
    }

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
        guard let options = connection as? any SocketOptionProvider else {
            return connection.eventLoop.makeSucceededVoidFuture()
        }
        let asked: EventLoopFuture<Credentials> = options.unsafeGetSocketOption(
            level: NIOBSDSocket.OptionLevel(rawValue: SOL_SOCKET), name: NIOBSDSocket.Option(rawValue: SO_PEERCRED))
        return asked.flatMap { credentials in
            connection.eventLoop.makeCompletedFuture {
                let pipeline = connection.pipeline.syncOperations
                let groups = try pipeline.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self, peerGroups)
                let rights = (groups ?? nil).map {
                    HostRights(uid: credentials.uid, gid: credentials.gid, groups: $0)
                }
                try pipeline.addHandler(Peer(uid: credentials.uid, rights: rights))
            }
        }
    }

    /// `SO_PEERGROUPS` (socket.h of Linux 4.13 and later): the further groups that the peer had when it connected. Nil where
    /// the kernel does not say.
    private static func peerGroups(_ socket: NIOBSDSocket.Handle) -> [UInt32]? {
        // The second is the kernel's own bound, NGROUPS_MAX. Clearing that much takes half a millisecond.
        for capacity in [256, 65_536] {
            var groups = [UInt32](repeating: 0, count: capacity)
            var size = socklen_t(groups.count * MemoryLayout<UInt32>.stride)
            guard getsockopt(socket, SOL_SOCKET, 59, &groups, &size) == 0 else { continue }
            return Array(groups.prefix(Int(size) / MemoryLayout<UInt32>.stride))
        }
        return nil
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
