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
        let answer = try await withDeadline(limit, "waiting for the response to \(method) \(path)") {
            [socket, reactor] in
            do {
                let stream = try await ByteStream.connect(to: socket, reactor: reactor)
                defer { stream.shutdown() }
                if let descriptor {
                    try await stream.write(request, passing: descriptor.raw)
                } else {
                    try await stream.write(request)
                }
                var reading = HTTPAnswer.Reading()
                while true {
                    let bytes = try await stream.read()
                    if let answer = try reading.receive(bytes) { return answer }
                    if bytes.isEmpty {
                        throw CoveyError(.unavailable, "\(socket) was closed before it responded to \(method) \(path)")
                    }
                }
            } catch let error as SystemError {
                throw CoveyError(.unavailable, "the request to \(socket) failed", cause: error)
            }
        }
        return (answer.status, answer.body)
    }

    private static func request(_ method: String, _ path: String, body: [UInt8]?) -> [UInt8] {
        var head = "\(method) \(path) HTTP/1.1\r\nHost: localhost\r\nAccept: application/json\r\n"
        if let body { head += "Content-Type: application/json\r\nContent-Length: \(body.count)\r\n" }
        return Array((head + "\r\n").utf8) + (body ?? [])
    }
}

/// An answer over HTTP.
struct HTTPAnswer: Hashable, Sendable {
    /// Such as 204.
    var status: Int
    /// Empty where there is none.
    var body: [UInt8]

    /// The most bytes of a status line and fields.
    static let longestHead = 16 << 10
    /// The most bytes of a body.
    static let longestBody = 4 << 20

    /// Takes bytes as they come and gives the answer once it is whole.
    struct Reading: Sendable {
        private var bytes: [UInt8] = []
        private var head: (status: Int, length: Int, end: Int)?

        /// The answer, where these bytes complete it. Errors: ``ErrorCode/corrupt``.
        mutating func receive(_ more: [UInt8]) throws(CoveyError) -> HTTPAnswer? {
            bytes += more
            while head == nil {
                guard let end = HTTPAnswer.headEnd(bytes) else {
                    guard bytes.count <= HTTPAnswer.longestHead else {
                        throw HTTPAnswer.corrupt("unterminated header")
                    }
                    return nil
                }
                let (status, length) = try HTTPAnswer.head(bytes[..<end])
                // Those of the first hundred announce another one.
                guard status < 200 else {
                    head = (status, length, end)
                    break
                }
                bytes.removeFirst(end)
            }
            guard let (status, length, end) = head, bytes.count >= end + length else { return nil }
            return HTTPAnswer(status: status, body: Array(bytes[end..<(end + length)]))
        }
    }

    private static func corrupt(_ what: String) -> CoveyError {
        CoveyError(.corrupt, "invalid HTTP response: \(what)")
    }

    private static func headEnd(_ bytes: [UInt8]) -> Int? {
        let mark = Array("\r\n\r\n".utf8)
        guard bytes.count >= 4 else { return nil }
        return (0...(bytes.count - 4)).first { bytes[$0..<($0 + 4)].elementsEqual(mark) }.map { $0 + 4 }
    }

    /// The status, and the length of the body.
    private static func head(_ bytes: ArraySlice<UInt8>) throws(CoveyError) -> (Int, Int) {
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\r\n")
        let first = (lines.first ?? "").split(separator: " ", maxSplits: 2)
        guard first.count >= 2, first[0].hasPrefix("HTTP/1."), first[1].utf8.count == 3, let status = Int(first[1]),
            (100...599).contains(status)
        else { throw corrupt("no status line") }
        var length = 0
        for line in lines.dropFirst() {
            guard let colon = line.firstIndex(of: ":") else { throw corrupt("header field without a name") }
            let value = line[line.index(after: colon)...].drop { $0 == " " || $0 == "\t" }
            switch line[..<colon].lowercased() {
            case "content-length":
                guard value.utf8.allSatisfy({ (48...57).contains($0) }), let number = Int(value), number <= longestBody
                else { throw corrupt("a body of \(value) bytes") }
                length = number
            case "transfer-encoding": throw corrupt("unsupported transfer encoding")
            case _: continue
            }
        }
        return (status, status == 204 || status == 304 ? 0 : length)
    }
}
