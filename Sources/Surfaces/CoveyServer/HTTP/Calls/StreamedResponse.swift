internal import CoveyAPI
internal import CoveyArchive
internal import CoveyHTTP
internal import CoveyModel
internal import GRPCCore
internal import HTTPTypes
internal import NIOCore
internal import SwiftProtobuf
internal import Synchronization

/// A call with a stream of responses. The HTTP response begins with the first, so that a refusal gets its status.
struct StreamedResponse: Sendable {
    static let eventType = "text/event-stream"
    /// How long a silent stream keeps its head back. Refusals come sooner, and clients wait for the head.
    private static let silence = Duration.milliseconds(500)

    private let request: RoutedRequest
    private var exchange: HTTPExchange { request.exchange }

    init(_ request: RoutedRequest) { self.request = request }

    func sendEvents() async throws { try await sendEvents { [try request.endpoint.response.printed($0[...])] } }

    func sendLogs() async throws {
        let chunk: @Sendable ([UInt8]) throws -> Covey_V1_LogsResponse = {
            request.endpoint.rpc.output["chunk"] == nil
                ? try .init(serializedBytes: $0) : try Covey_V1_TaskLogsResponse(serializedBytes: $0).chunk
        }
        guard exchange.headers[.accept]?.contains(Self.eventType) == true else {
            return try await sendBytes(type: "text/plain; charset=utf-8") { ArraySlice(try chunk($0).data) }
        }
        let decoders = Mutex<[String: UTF8Chunks]>([:])
        try await sendEvents { message in
            let chunk = try chunk(message)
            let stream = chunk.stream == .stderr ? "stderr" : chunk.stream == .console ? "console" : "stdout"
            let text = decoders.withLock { $0[stream, default: UTF8Chunks()].decode(chunk.data) }
            var event: PrintedValue = ["stream": .text(stream), "text": .text(text)]
            if chunk.hasTime { event["time"] = .text("\(try Timestamp(chunk.time))") }
            return text.isEmpty ? [] : [event]
        }
    }

    func sendBytes() async throws { try await sendBytes(type: "application/octet-stream", data) }

    func sendFile() async throws {
        let reader = Mutex(SingleFileArchive())
        let type = "application/octet-stream"
        try await request.caller.call(request.endpoint.rpc.descriptor) {
            try await request.start(defaults: ["followLink": "true"])
        } respond: { message in
            try reader.withLock { $0.append(try data(message)) }
            while let (bytes, size) = try reader.withLock({ reader in try reader.next().map { ($0, reader.size) } }) {
                try await exchange.stream(bytes, type: type, headers: [.contentLength: "\(size)"])
            }
        }
        guard reader.withLock({ $0.isComplete }) else { throw CoveyError(.unavailable, "the file arrived incomplete") }
        try await exchange.stream([], type: type, headers: [.contentLength: "0"])
        try await exchange.endStream()
    }

    @Sendable private func data(_ message: [UInt8]) throws -> ArraySlice<UInt8> {
        let number = request.endpoint.rpc.output.data?.number
        return try WireField.all(in: message[...]).first { $0.number == number }?.bytes ?? []
    }

    private func sendBytes(type: String, _ bytes: @escaping @Sendable ([UInt8]) throws -> ArraySlice<UInt8>)
        async throws
    {
        try await request.caller.call(request.endpoint.rpc.descriptor) {
            try await request.start()
        } respond: {
            try await exchange.stream(try bytes($0), type: type)
        }
        try await exchange.stream([], type: type)
        try await exchange.endStream()
    }

    /// Source: the HTML standard, "Server-sent events".
    private func sendEvents(_ events: @escaping @Sendable ([UInt8]) throws -> [PrintedValue]) async throws {
        @Sendable func send(_ text: String) async throws { try await exchange.stream(text.utf8, type: Self.eventType) }
        let admitted = Latch()
        do {
            try await withThrowingTaskGroup { group in
                defer { group.cancelAll() }
                group.addTask {
                    await admitted.wait()
                    try await Task.sleep(for: Self.silence)
                    while true {
                        try await send(":\n\n")
                        // Heartbeats keep proxies from closing the connection, and show whether the client is there.
                        try await Task.sleep(for: .nanoseconds(exchange.limits.heartbeat.nanoseconds))
                    }
                }
                // This asks for the end of the input once the first message has passed the access check.
                try await request.caller.call(request.endpoint.rpc.descriptor) {
                    try await request.start()
                } next: {
                    admitted.raise()
                    return nil
                } respond: {
                    for event in try events($0) { try await send("data: \(event.compactJSON)\n\n") }
                }
            }
            try await send("event: end\ndata: {}\n\n")
        } catch  where exchange.hasBegun {
            try await send("event: error\ndata: \(Problem(error).json.compactJSON)\n\n")
        }
        try await exchange.endStream()
    }
}

/// Decodes UTF-8 that arrives in chunks, which may end within a character.
struct UTF8Chunks: Sendable {
    private var held: [UInt8] = []

    mutating func decode(_ chunk: some Sequence<UInt8>) -> String {
        let bytes = held + chunk
        let lead = bytes.suffix(3).lastIndex { $0 >= 0xC0 }
        // The ones at the top of a lead byte count the bytes of its character.
        let end = lead.flatMap { $0 + (~bytes[$0]).leadingZeroBitCount > bytes.count ? $0 : nil } ?? bytes.count
        held = Array(bytes[end...])
        return String(decoding: bytes[..<end], as: UTF8.self)
    }
}
