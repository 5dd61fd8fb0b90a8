internal import NIOCore
internal import NIOEmbedded
internal import NIOHTTP1

/// The head of a response whose body, if any, follows without framing.
package struct ResponseHead: Sendable {
    private let head: HTTPResponseHead

    package init(_ status: Int, _ headers: [(String, String)]) {
        head = HTTPResponseHead(version: .http1_1, status: .init(statusCode: status), headers: .init(headers))
    }

    package func encoded() throws -> [UInt8] {
        var framing = HTTPResponseEncoder.Configuration()
        framing.automaticallySetFramingHeaders = false
        let channel = EmbeddedChannel(handlers: [
            HTTPResponseEncoder(configuration: framing), NIOHTTPResponseHeadersValidator(),
        ])
        // An error has been thrown already.
        defer { _ = try? channel.finish() }
        return try channel.bytes(of: HTTPServerResponsePart.head(head))
    }
}
