internal import AsyncHTTPClient
internal import CoveyModel
internal import FoundationEssentials
internal import NIOCore
internal import NIOHTTP1

/// Posts JSON to a URL. The URL may hold a token, so errors name only its host.
package struct Webhook: Sendable {
    private let url: String
    private let host: String
    private let timeout: Duration

    /// - Parameter timeout: The deadline of each request, including its connection.
    package init(url: String, timeout: Duration = .seconds(10)) {
        self.url = url
        self.timeout = timeout
        host = URL(string: url)?.host ?? "an unknown host"
    }

    /// Sends one request on a connection of its own, and follows no redirect.
    ///
    /// - Throws: ``ErrorCode/unavailable`` unless the response has a 2xx status.
    package func post(_ json: [UInt8]) async throws {
        var configuration: HTTPClient.Configuration = HTTPClient.Configuration(redirectConfiguration: .disallow)
        // A span would record the URL.
        configuration.tracing.tracer = nil
        configuration.connectionPool.retryConnectionEstablishment = false
        var request: HTTPClientRequest = HTTPClientRequest(url: url)
        request.method = .POST
        request.headers = ["content-type": "application/json", "user-agent": "covey/\(CoveyVersion.current)"]
        request.body = .bytes(json)
        let client: HTTPClient = HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
        let failure: String?
        do {
            let status: UInt = try await client.execute(request, timeout: .milliseconds(timeout.wholeMilliseconds))
                .status.code
            failure = (200..<300).contains(status) ? nil : "responded with status \(status)"
        } catch {
            failure = "did not respond: \(error)"
        }
        try await client.shutdown()
        if let failure { throw CoveyError(.unavailable, "the webhook at \(host) \(failure)") }
    }
}
