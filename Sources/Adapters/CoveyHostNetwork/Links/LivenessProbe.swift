package import CoveyModel
internal import CoveySystem
internal import Glibc

/// Finds the nodes whose daemons run, without a TLS handshake or the store.
///
/// It connects to a node's API port and ends its own half. The kernel accepts that, but only a process closes it.
package struct LivenessProbe: Sendable {
    private let patience: Duration
    private let pool = BlockingPool("covey-probe")

    package init(patience: Duration = .milliseconds(800)) { self.patience = patience }

    @Sendable package func answering(_ nodes: Set<NodeAddress>) async throws -> Set<NodeAddress> {
        try await pool.run { ask(nodes) }
    }

    /// Blocks for at most ``patience``.
    private func ask(_ nodes: Set<NodeAddress>) -> Set<NodeAddress> {
        let end = ContinuousClock.now + patience
        var sockets: [(node: NodeAddress, socket: Int32)] = []
        for node in nodes {
            // A node without a route does not answer.
            guard let socket = try? beginTCP(SocketEndpoint(node.ip, port: node.port)) else { continue }
            sockets.append((node, socket.release()))
        }
        defer { for entry in sockets { close(entry.socket) } }
        var requests = sockets.map { pollfd(fd: $0.socket, events: Int16(POLLOUT), revents: 0) }
        var answered: Set<NodeAddress> = []
        while requests.contains(where: { $0.fd >= 0 }) {
            let left = Int32(max((end - .now).wholeMilliseconds, 0))
            guard poll(&requests, nfds_t(requests.count), left) > 0 else { break }
            for (index, request) in requests.enumerated() where request.revents != 0 {
                if request.events == POLLIN { answered.insert(sockets[index].node) }
                let isConnected = request.revents == POLLOUT && shutdown(request.fd, Int32(SHUT_WR)) == 0
                requests[index] = pollfd(fd: isConnected ? request.fd : -1, events: Int16(POLLIN), revents: 0)
            }
        }
        return answered
    }
}
