internal import CoveyModel
package import CoveySystem

/// Asks a VMM that serves HTTP/1.1 on a Unix socket: one connection for each request. What it answers is bounded, since
/// a VMM may have been taken over by its guest. Source: RFC 9112.
///
/// The process must ignore `SIGPIPE`.
package struct UnixHTTPClient: Sendable {
    private let socket: String
    private let reactor: Reactor

    /// Names a socket; nothing is connected before a request.
    package init(socket: String, reactor: Reactor) {
        self.socket = socket
        self.reactor = reactor
    }

    /// Sends a request and waits for the whole answer, whatever its status.
    ///
    /// - Parameters:
    ///   - method: Such as `PUT`.
    ///   - path: Absolute, with its query.
    ///   - body: JSON; nil is a request without one.
    ///   - limit: From the connection to the end of the answer.
    /// - Throws: ``ErrorCode/unavailable`` where nobody listens or the connection ended early, ``ErrorCode/corrupt`` for
    ///   what is no answer or is too long, ``ErrorCode/deadline``.
    package func send(
        _ method: String, _ path: String, body: [UInt8]?, within limit: Duration
    ) async throws -> (status: Int, body: [UInt8]) {
        try await send(method, path, body: body, passing: nil, within: limit)
    }

    /// Sends a request with a descriptor (`SCM_RIGHTS`), where the VMM takes one; otherwise as
    /// ``send(_:_:body:within:)``.
    package func send(
        _ method: String, _ path: String, body: [UInt8]?, passing descriptor: SharedDescriptor?, within limit: Duration
    ) async throws -> (status: Int, body: [UInt8]) {
        let request = Self.request(method, path, body: body)
        let answer = try await withWorkDeadline(limit, "waiting for the response to \(method) \(path)") {
            [socket, reactor] in
            do {
                let stream = try await ByteStream.connect(to: socket, reactor: reactor)
                defer { stream.shutdown() }
                if let descriptor {
                    try await stream.write(request, passing: descriptor.raw)
                } else {
                    try await stream.write(request)
                }
                var reader = HTTPReader()
                while true {
                    let bytes = try await stream.read()
                    if let answer = try reader.receive(bytes).first { return answer }
                    if bytes.isEmpty {
                        throw CoveyError(.unavailable, "\(socket) was closed before it responded to \(method) \(path)")
                    }
                }
            } catch let error as SystemError {
                throw CoveyError(.unavailable, "the request to \(socket) failed", cause: error)
            }
        }
        guard answer.first.hasPrefix("HTTP/1."), let status = Int(answer.words[1]), (200...599).contains(status) else {
            throw CoveyError(.corrupt, "the response to \(method) \(path) has no valid status line")
        }
        return (status, answer.body)
    }

    private static func request(_ method: String, _ path: String, body: [UInt8]?) -> [UInt8] {
        var head = "\(method) \(path) HTTP/1.1\r\nHost: localhost\r\nAccept: application/json\r\n"
        if let body { head += "Content-Type: application/json\r\nContent-Length: \(body.count)\r\n" }
        return Array((head + "\r\n").utf8) + (body ?? [])
    }
}
