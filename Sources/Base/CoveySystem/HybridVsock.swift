internal import CoveyValues

/// A guest's vsock port behind a Unix socket, as VMMs without `vhost-vsock` have it: whoever connects to the socket names
/// the port first. Source: Firecracker, docs/vsock.md, which Cloud Hypervisor follows.
package struct HybridVsock: Hashable, Sendable {
    /// The VMM's socket.
    package var socket: String
    /// The port that the guest listens on.
    package var port: UInt32

    /// The port that guests' agents listen on.
    package static let agentPort: UInt32 = 1024

    private static let scheme = "vsock:"
    /// The longest answer to `CONNECT`.
    private static let longestAnswer = 32

    /// Names a port.
    package init(socket: String, port: UInt32) {
        self.socket = socket
        self.port = port
    }

    /// Reads ``text``; nil for a socket's bare path.
    package init?(_ text: String) {
        guard text.hasPrefix(Self.scheme) else { return nil }
        let rest = text.dropFirst(Self.scheme.count)
        guard let colon = rest.firstIndex(of: ":"), let port = UInt32(rest[..<colon]) else { return nil }
        self.init(socket: String(rest[rest.index(after: colon)...]), port: port)
    }

    /// `vsock:1024:/run/x/guest`, where otherwise a path would be.
    package var text: String { "\(Self.scheme)\(port):\(socket)" }

    /// Connects to the port. The caller has the deadline.
    ///
    /// - Throws: ``ErrorCode/unavailable`` where nobody in the guest listens; ``SystemError`` where the VMM does not.
    package func connect(_ reactor: Reactor) async throws -> ByteStream {
        let stream = try await ByteStream.connect(to: socket, reactor: reactor)
        try await stream.write(Array("CONNECT \(port)\n".utf8))
        var line: [UInt8] = []
        // Byte by byte: what follows the line is the guest's.
        while true {
            let byte = try await stream.read(limit: 1)
            guard let byte = byte.first, line.count < Self.longestAnswer else { break }
            if byte == UInt8(ascii: "\n") {
                if String(decoding: line, as: UTF8.self).hasPrefix("OK ") { return stream }
                break
            }
            line.append(byte)
        }
        stream.shutdown()
        throw CoveyError(.unavailable, "the guest is not listening on vsock port \(port)")
    }
}
