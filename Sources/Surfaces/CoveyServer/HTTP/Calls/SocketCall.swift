internal import CoveyAPI
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes
internal import NIOCore
internal import NIOWebSocket

/// A bidirectional call over a WebSocket. Binary messages are its bytes; text messages are the rest, as JSON.
struct SocketCall: Sendable {
    /// The text message of a stream that has only bytes as input.
    private static let plainInput = MessageType(name: "Input", fields: [.init(name: "end", number: 1, kind: .bool)])

    private let request: RoutedRequest
    private let socket: WebSocket

    init(_ request: RoutedRequest) { (self.request, socket) = (request, WebSocket(request.exchange)) }

    func respond() async throws {
        do {
            try await request.caller.call(request.endpoint.rpc.descriptor, first: first, next: next, respond: send)
            try await socket.close(.normalClosure)
        } catch  where request.exchange.hasBegun {
            let problem = Problem(error)
            try await socket.send(.text, (["error": problem.json] as PrintedValue).compactJSON.utf8)
            try await socket.close(problem.status.code < 500 ? .policyViolation : .unexpectedServerError)
        }
    }

    @Sendable private func first() async throws -> [UInt8] {
        try socket.checkHandshake()
        return try await request.start()
    }

    @Sendable private func next() async throws -> [UInt8]? {
        guard let frame = try await socket.receive(), let field = request.endpoint.rpc.input.fields.last else {
            throw CoveyError(.cancelled, "the client disconnected")
        }
        let bytes = Array(frame.unmaskedData.readableBytesView)
        guard let input = field.message else {
            if frame.opcode == .binary { return WireField(field.number, bytes: bytes).serialized }
            _ = try Self.plainInput.serialize(json: bytes)
            return nil
        }
        let content =
            frame.opcode == .text
            ? try input.serialize(json: bytes) : WireField(input.data?.number ?? 1, bytes: bytes).serialized
        return WireField(field.number, bytes: content).serialized
    }

    @Sendable private func send(_ message: [UInt8]) async throws {
        let type = request.endpoint.response
        if let field = try WireField.all(in: message[...]).first, field.number == type.data?.number {
            return try await socket.send(.binary, field.bytes)
        }
        try await socket.send(.text, try type.printed(message[...]).compactJSON.utf8)
    }
}
