package import CoveyModel

/// Who calls.
package struct Caller: Hashable, Sendable, CustomStringConvertible {
    /// The caller whose call is being answered.
    @TaskLocal static var current: Caller?
    /// Whether that caller has disconnected. A call is also cancelled when the daemon stops, and may then be resumed.
    package static func hasLeft() -> Bool { connection?.isClosed() ?? false }
    @TaskLocal static var connection: Connection?

    /// A struct, because Swift 6.3.1 with -O crashes on a task-local function.
    struct Connection: Sendable { let isClosed: @Sendable () -> Bool }

    /// The user id of the peer, as the kernel says; the highest one for a node.
    package var uid: UInt32
    /// The node, for a call from another node.
    package var node: NodeID?

    /// A caller by user id.
    package init(uid: UInt32) { self.uid = uid }

    init(node: NodeID) {
        uid = .max
        self.node = node
    }

    /// `uid:1000`, or `node:` and an id.
    package var description: String { node.map { "node:\($0)" } ?? "uid:\(uid)" }
}

/// Where a call's caller is known from.
package enum CallerSource: Sendable {
    /// The credentials of the Unix socket's peer.
    case peerCredentials
    /// The client certificate, which must name a node that passes this check. Metadata counts for nothing.
    case nodeCertificate(isMember: @Sendable (NodeID) async throws -> Bool)
    /// Always the same one: a transport within this process.
    case fixed(Caller)
}
