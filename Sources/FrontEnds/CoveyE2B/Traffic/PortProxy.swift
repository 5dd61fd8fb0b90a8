internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes
internal import NIOCore

/// Passes a request to a server in a sandbox. Responses are parsed, so the guest never sees the connection's next request.
struct PortProxy: Sendable {
    private static let hopByHop: Set = [
        "connection", "keep-alive", "proxy-authorization", "proxy-connection", "te", "trailer", "transfer-encoding",
        "upgrade", "content-length", "expect", "host", "e2b-traffic-access-token",
    ]

    let sandbox: Sandbox
    let port: UInt16
    let exchange: HTTPExchange

    private var isWebSocket: Bool { exchange.headers[.upgrade]?.lowercased() == "websocket" }

    func respond() async throws {
        try await sandbox.client.streams.withConnection(sandbox.vm, .port(port)) { connection in
            let request = try await OutgoingRequest(
                exchange.head.method.rawValue, exchange.head.path ?? "/", headers: requestHeaders, to: connection.write)
            // A server may answer before it has read the body.
            try await untilFirst {
                try await relayResponse(to: request, connection)
            } or: {
                while let part = try await exchange.content.next() { try await request.send(Array(buffer: part)) }
                try await request.finish()
                try await waitForCancellation()
            }
        }
    }

    private var requestHeaders: [(String, String)] {
        let host = exchange.head.authority ?? ""
        var fields = [
            ("Host", sandbox.options.hostMask?.replacing("${PORT}", with: "\(port)") ?? host),
            ("X-Forwarded-Host", host),
        ]
        fields += isWebSocket ? [("Connection", "Upgrade"), ("Upgrade", "websocket")] : [("Connection", "close")]
        fields += exchange.headers.filter {
            !Self.hopByHop.contains($0.name.canonicalName) && $0.name.canonicalName != "x-forwarded-host"
        }.map { ($0.name.rawName, $0.value) }
        if exchange.content.length == nil {
            fields.append(("Transfer-Encoding", "chunked"))
        } else if let length = exchange.headers[.contentLength] {
            fields.append(("Content-Length", length))
        }
        return fields
    }

    private func relayResponse(to request: OutgoingRequest, _ connection: GuestConnection) async throws {
        var response: MessageReader
        do {
            response = try await withDeadline(.seconds(3600), "waiting for port \(port)") {
                try await request.response(from: connection.read)
            }
        } catch let error as CoveyError where error.code == .unavailable {
            // Clients look for "port is not open".
            return try await exchange.reply(
                .badGateway,
                JSONValue.fields([
                    "code": 502, "message": "the sandbox is running, but the port is not open or sent no HTTP response",
                    "sandboxId": sandbox.id, "port": Int(port),
                ]))
        }
        var headers = HTTPFields(pairs: response.headers.filter { !Self.hopByHop.contains($0.name.lowercased()) })
        if response.status == 101, isWebSocket { return try await tunnel(response, headers, connection) }
        guard (200..<600).contains(response.status) else {
            throw Problem(.badGateway, "port \(port) sent no HTTP response")
        }
        headers[.contentLength] = response.length.map { "\($0)" }
        try await exchange.begin(.init(code: response.status), type: nil, headers: headers)
        while let part = try await response.next() { try await exchange.stream(part, type: "") }
        try await exchange.endStream()
    }

    private func tunnel(_ response: MessageReader, _ headers: HTTPFields, _ connection: GuestConnection) async throws {
        let fields =
            [("Connection", "Upgrade"), ("Upgrade", "websocket")] + headers.map { ($0.name.rawName, $0.value) }
        let stream = RawStream(exchange, head: ResponseHead(101, fields))
        defer { stream.close() }
        try await stream.open()
        try await untilFirst {
            var response = response
            while let bytes = try await response.next() { try await stream.write(bytes) }
        } or: {
            while let bytes = try await stream.read() { try await connection.write(bytes) }
        }
    }

}
