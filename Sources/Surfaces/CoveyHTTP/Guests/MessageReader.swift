package import CoveyModel
internal import NIOHTTP1

/// Reads one HTTP/1.1 message from a process in a VM, which is not trusted.
package struct MessageReader: Sendable {
    package typealias Source = @Sendable () async throws -> [UInt8]?

    private let codec: HTTPCodec
    private let source: Source
    private var pending = HTTPCodec.Decoded()
    private var request: HTTPRequestHead?
    private var response: HTTPResponseHead?

    /// Of a request.
    package var method: String { request?.method.rawValue ?? "" }
    /// Of a request.
    package var target: String { request?.uri ?? "" }
    /// Of a response.
    package var status: Int { Int(response?.status.code ?? 0) }
    package var headers: [(name: String, value: String)] { Array(request?.headers ?? response?.headers ?? [:]) }
    /// The length of a response's body, if it is known.
    package var length: Int? { response?.headers.first(name: "Content-Length").flatMap { Int($0) } }

    /// Reads the head of a request.
    package init(first: [UInt8], _ source: @escaping Source) async throws {
        try await self.init(HTTPCodec(.server), first: first, source)
    }

    init(_ codec: HTTPCodec, first: [UInt8], _ source: @escaping Source) async throws {
        self.codec = codec
        self.source = source
        if !first.isEmpty { pending = try await codec.decode(first) }
        while pending.request == nil, pending.response == nil { try await decodeMore() }
        request = pending.request
        response = pending.response
    }

    /// The next part of the body, or of the stream after a switch of protocols; nil at its end.
    package mutating func next() async throws -> [UInt8]? {
        while pending.body.isEmpty {
            if response?.status == .switchingProtocols { return try await source() }
            if pending.isComplete { return nil }
            try await decodeMore()
        }
        return exchange(&pending.body, with: [])
    }

    /// The whole body; null if it is not JSON.
    package mutating func json() async throws -> JSONValue {
        var bytes: [UInt8] = []
        while let part = try await next() {
            bytes += part
            guard bytes.count <= 16 << 20 else { throw Self.malformed }
        }
        return JSONValue(bytes: bytes) ?? .null
    }

    private mutating func decodeMore() async throws {
        guard !pending.isMalformed else { throw Self.malformed }
        let bytes = try await source()
        pending = try await codec.decode(bytes)
        if bytes == nil { pending.isMalformed = true }
    }

    private static var malformed: CoveyError {
        CoveyError(
            .unavailable, "the HTTP message from the VM is cut off or malformed",
            remedy: "see its output with covey logs")
    }
}
