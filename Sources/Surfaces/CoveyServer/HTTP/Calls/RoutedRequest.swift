internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes

/// An HTTP request that matches an endpoint.
struct RoutedRequest: Sendable {
    let endpoint: Endpoint
    let target: RequestTarget
    let caller: HTTPCaller

    var exchange: HTTPExchange { caller.exchange }
    var tenant: String { target["tenant"] ?? "" }
    var idempotencyKey: String? { exchange.header("Idempotency-Key") }

    func respond() async throws {
        if case .json = endpoint.route.form { try await dispatch() } else { try await exchange.asStream(dispatch) }
    }

    private func dispatch() async throws {
        switch endpoint.route.form {
        case .json: try await JSONCall(self).respond()
        case .events: try await StreamedResponse(self).sendEvents()
        case .logs: try await StreamedResponse(self).sendLogs()
        case .download: try await StreamedResponse(self).sendBytes()
        case .fileDownload: try await StreamedResponse(self).sendFile()
        case .upload, .fileUpload: try await UploadCall(self).respond()
        case .command: try await CommandCall(self).respond()
        case .socket: try await SocketCall(self).respond()
        }
    }

    /// The serialized ``Endpoint/request``, from the body, the query, the path and the headers. It can be read once.
    func message() async throws -> [UInt8] {
        let type = endpoint.request
        var bytes: [UInt8] = []
        if let body = endpoint.body {
            let json = try await exchange.content.json()
            if !json.isEmpty { bytes = try body.serialize(json: json) }
        } else if !exchange.content.isRead, endpoint.route.method == .get || endpoint.route.method == .delete {
            throw CoveyError(.invalid, "this route takes no body", remedy: "give the fields as query parameters")
        }
        for (name, value) in target.query where !endpoint.options.contains(where: { $0.rawValue == name }) {
            guard endpoint.body?[name] == nil else {
                throw CoveyError(.invalid, "\(name) is not a query parameter", remedy: "give it in the JSON body")
            }
            bytes += try endpoint.query.serialize(parameter: name, value)
        }
        for (name, value) in zip(endpoint.pathFields, endpoint.values(in: target.path.dropFirst())) {
            bytes += try type.serialize(parameter: name, value)
        }
        if let idempotencyKey, type["requestId"] != nil {
            bytes += try type.serialize(parameter: "requestId", idempotencyKey)
        }
        if let revision = try expectedRevision() {
            bytes += try type.serialize(parameter: "expectedRevision", "\(revision)")
        }
        _ = try waits()
        return bytes
    }

    /// The first message of a stream of requests, with fields that apply unless the caller gives them.
    func start(defaults: [String: String] = [:]) async throws -> [UInt8] {
        let preset = try defaults.flatMap { try endpoint.request.serialize(parameter: $0, $1) }
        let fields = try await preset + message()
        return endpoint.rpc.streamsInput ? WireField(1, bytes: fields).serialized : fields
    }

    func waits() throws(CoveyError) -> Bool {
        guard let text = target[Endpoint.Option.wait.rawValue] else { return false }
        guard let waits = text.isEmpty ? true : Bool(text) else {
            throw CoveyError(.invalid, "wait must be true or false")
        }
        return waits
    }

    /// The revision in `If-Match`. A condition that cannot be checked is refused rather than ignored.
    func expectedRevision() throws(CoveyError) -> Int64? {
        guard let tag = exchange.headers[.ifMatch], tag != "*" else { return nil }
        guard endpoint.request["expectedRevision"] != nil else {
            throw CoveyError(.invalid, "this route does not support If-Match", remedy: "PATCH /v1/vms/NAME does")
        }
        // A proxy that compresses responses marks their tags as weak.
        guard let revision = Int64(tag.trimmingPrefix("W/").filter { $0 != "\"" }), revision > 0 else {
            throw CoveyError(.invalid, "If-Match must be one ETag of this API, such as \"42\"")
        }
        return revision
    }
}
