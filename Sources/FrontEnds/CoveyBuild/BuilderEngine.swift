package import CoveyClient
package import CoveyHTTP
package import CoveyModel
internal import CoveySystem

/// The API of the dockerd in a builder.
package struct BuilderEngine: Sendable {
    let client: CoveyClient

    /// Sends a request, and gives `read` the response. Errors: dockerd's, for a status from 400.
    ///
    /// - Parameter request: The method and the target.
    package func send<T: Sendable>(
        _ request: String, headers: [(String, String)] = [],
        body: (@Sendable (@escaping ByteSink) async throws -> Void)? = nil,
        read: (inout MessageReader, GuestConnection) async throws -> T
    ) async throws -> T {
        try await client.streams.withConnection(Builder.name, .socket("/run/docker.sock")) { connection in
            var fields = [("Host", "builder"), ("Connection", "close")] + headers
            if body != nil { fields.append(("Transfer-Encoding", "chunked")) }
            let method = request.prefix { $0 != " " }
            let outgoing = try await OutgoingRequest(
                String(method), String(request.dropFirst(method.count + 1)), headers: fields, to: connection.write)
            // dockerd may answer before it has read the body.
            async let head = outgoing.response(from: connection.read)
            if let body {
                try await body(outgoing.send)
                try await outgoing.finish()
            }
            var response = try await head
            guard response.status < 400 else {
                let code: ErrorCode = [400: .invalid, 404: .notFound, 409: .conflict][response.status] ?? .failure
                throw CoveyError(code, try await response.json()["message"]?.text ?? "the builder refused \(request)")
            }
            return try await read(&response, connection)
        }
    }

    /// Makes a call without a body.
    @discardableResult
    package func call(_ request: String) async throws -> JSONValue {
        try await withWorkDeadline(.seconds(300), "waiting for the builder") {
            try await send(request) { response, _ in try await response.json() }
        }
    }
}
