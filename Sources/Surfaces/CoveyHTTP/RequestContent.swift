internal import HTTPTypes
internal import HummingbirdCore
package import NIOCore
internal import NIOHTTPTypes
internal import Synchronization

/// Reads a request's body, within its limits.
// Safe: a call reads its input from one task at a time, and other tasks look only at the atomic flag.
package final class RequestContent: @unchecked Sendable {
    private let headers: HTTPFields
    private let channel: any Channel
    private let limits: HTTPLimits
    private var parts: RequestBody.AsyncIterator
    private var hasBegun = false
    private let hasEnded: Atomic<Bool>

    init(_ request: Request, _ channel: any Channel, _ limits: HTTPLimits) {
        (headers, self.channel, self.limits) = (request.headers, channel, limits)
        parts = request.body.makeAsyncIterator()
        hasEnded = Atomic(headers[.transferEncoding] == nil && headers[.contentLength] ?? "0" == "0")
    }

    /// Whether nothing is left to read.
    package var isRead: Bool { hasEnded.load(ordering: .acquiring) }

    /// Nil for a chunked body.
    package var length: Int64? { headers[.transferEncoding] == nil ? Int64(headers[.contentLength] ?? "0") : nil }

    /// The next part of an upload; nil at its end.
    package func next(within limit: TimeAmount? = nil) async throws -> ByteBuffer? {
        try await within(limit ?? limits.idle, "the upload stalled for") { try await read() }
    }

    /// The whole body, which must be JSON; empty if there is none.
    package func json(limit: Int = HTTPLimits.body) async throws -> [UInt8] {
        guard !isRead else { return [] }
        let type = headers[.contentType]?.prefix { $0 != ";" && $0 != " " }.lowercased()
        // The last is what `curl -d` sends. A page of another origin can send it too, but has no credential.
        guard
            [nil, "application/json", "application/merge-patch+json", "application/x-www-form-urlencoded"]
                .contains(type), headers[.contentEncoding] ?? "identity" == "identity"
        else {
            throw Problem(
                .unsupportedMediaType, "the body must be uncompressed JSON",
                remedy: "send Content-Type: application/json")
        }
        let tooLarge = Problem(.contentTooLarge, "the body is larger than \(limit >> 20) MiB")
        guard length ?? 0 <= limit else { throw tooLarge }
        return try await within(limits.request, "the body did not arrive within") {
            var bytes: [UInt8] = []
            while let part = try await read() {
                bytes += part.readableBytesView
                guard bytes.count <= limit else { throw tooLarge }
            }
            return bytes
        }
    }

    private func read() async throws -> ByteBuffer? {
        guard !isRead else { return nil }
        if !hasBegun, headers[.expect]?.lowercased() == "100-continue" {
            channel.writeAndFlush(HTTPResponsePart.head(HTTPResponse(status: .continue)), promise: nil)
        }
        hasBegun = true
        if let part = try await parts.next() { return part }
        // A body that was cut off also ends like this, and must not count as complete.
        try Task.checkCancellation()
        guard channel.isActive else { throw Problem(.badRequest, "the body is incomplete") }
        hasEnded.store(true, ordering: .releasing)
        return nil
    }

    private func within<T>(_ limit: TimeAmount, _ failure: String, _ body: () async throws -> T) async throws -> T {
        let timer = channel.eventLoop.scheduleTask(in: limit) { [channel] in
            channel.pipeline.fireErrorCaught(Problem(.requestTimeout, "\(failure) \(limit.text)"))
        }
        defer { timer.cancel() }
        return try await body()
    }
}
