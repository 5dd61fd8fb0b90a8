internal import NIOCore
internal import NIOHTTP1

/// An HTTP/1.1 request to a server in a VM. One task can read the response while another sends the body.
package struct OutgoingRequest: Sendable {
    private let codec = HTTPCodec(.client)
    private let write: @Sendable ([UInt8]) async throws -> Void

    /// Sends the head. The headers decide how a body is framed.
    package init(
        _ method: String, _ target: String, headers: [(String, String)],
        to write: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        self.write = write
        let head = HTTPRequestHead(
            version: .http1_1, method: .init(rawValue: method), uri: target, headers: .init(headers))
        try await send(part: .head(head))
    }

    package func send(_ bytes: [UInt8]) async throws {
        if !bytes.isEmpty { try await send(part: .body(.byteBuffer(ByteBuffer(bytes: bytes)))) }
    }

    /// Ends the body.
    package func finish() async throws { try await send(part: .end(nil)) }

    /// Reads the head of the final response.
    package func response(from source: @escaping MessageReader.Source) async throws -> MessageReader {
        try await MessageReader(codec, first: [], source)
    }

    private func send(part: HTTPClientRequestPart) async throws {
        let bytes = try await codec.encode(part)
        if !bytes.isEmpty { try await write(bytes) }
    }
}
