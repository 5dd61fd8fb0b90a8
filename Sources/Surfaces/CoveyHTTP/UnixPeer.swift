internal import Glibc
package import NIOCore
internal import NIOPosix

/// The process at the other end of a Unix socket, as the kernel reports it.
package struct UnixPeer: Sendable {
    /// What `SO_PEERCRED` answers (unix(7)); Glibc's module lacks it.
    private struct Credentials {
        var pid: Int32 = 0
        var uid: UInt32 = .max
        var gid: UInt32 = .max
    }

    package let uid: UInt32
    package let gid: UInt32
    /// Nil if the kernel does not say.
    package let groups: [UInt32]?

    /// Nil if the kernel does not say.
    package init?(socket: Int32) {
        var credentials = Credentials()
        var size = socklen_t(MemoryLayout<Credentials>.size)
        guard getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &credentials, &size) == 0 else { return nil }
        uid = credentials.uid
        gid = credentials.gid
        groups = Self.peerGroups(socket)
    }

    /// Nil if the channel is no socket.
    package static func of(_ connection: any Channel) -> EventLoopFuture<UnixPeer?> {
        connection.eventLoop.submit {
            try connection.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self) {
                UnixPeer(socket: $0)
            } ?? nil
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
}
