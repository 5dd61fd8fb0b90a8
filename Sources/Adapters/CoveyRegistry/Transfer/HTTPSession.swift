internal import AsyncHTTPClient
package import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL
internal import Synchronization

/// A request without a body, with a small one, or with a blob.
struct HTTPRequest: Sendable {
    var method = HTTPMethod.GET
    var url: URL
    var headers: [(name: String, value: String)] = []
    /// Sent as the `Authorization` header to the first URL's origin alone, redirects included.
    var authorization: String?
    var body: [UInt8]?
    var upload: (content: BlobContent, size: Int64)?
    /// The addresses that it and its redirects may connect to; nil is all.
    var reach: AddressPolicy?
}

/// The head of an answer; its body is read from ``body``.
struct HTTPAnswer: Sendable {
    var status: Int
    var headers: HTTPHeaders
    var url: URL
    var body: HTTPClientResponse.Body
}

/// Connections to one or several servers, for the time of one task. ``shutdown()`` has to be called at the end.
package final class HTTPSession: Sendable {
    let limits: TransferLimits
    private let proxies: ProxySettings
    private let configuration: HTTPClient.Configuration
    private let filter: AddressFilter
    /// A client has one route, and a redirect may need another. Nil after shutdown.
    private let clients = Mutex<[HTTPRoute: HTTPClient]?>([:])

    /// A session that trusts the system's roots and those in further PEM files.
    /// Errors: ``ErrorCode/invalid`` for a file that holds no certificate.
    package convenience init(
        limits: TransferLimits = TransferLimits(), trusting files: [String] = [], proxies: ProxySettings = .environment
    ) throws(CoveyError) {
        try self.init(limits: limits, trusting: files, proxies: proxies, filter: AddressFilter())
    }

    init(limits: TransferLimits, trusting files: [String], proxies: ProxySettings, filter: AddressFilter)
        throws(CoveyError)
    {
        self.filter = filter
        self.proxies = proxies
        self.limits = limits
        var tls = TLSConfiguration.makeClientConfiguration()
        var roots: [NIOSSLCertificate] = []
        for file in files {
            do { roots += try NIOSSLCertificate.fromPEMFile(file) } catch {
                throw CoveyError(
                    .invalid, "\(file) contains no certificates", remedy: "put PEM certificates there", cause: error)
            }
        }
        if !roots.isEmpty { tls.additionalTrustRoots = [.certificates(roots)] }
        var configuration = HTTPClient.Configuration(
            tlsConfiguration: tls, redirectConfiguration: .disallow,
            timeout: .init(connect: limits.connect.timeAmount, read: (limits.commit ?? limits.stall).timeAmount),
            ignoreUncleanSSLShutdown: false)
        configuration.httpVersion = .http1Only
        configuration.timeout.write = limits.stall.timeAmount
        // A span would have the URL, which may be signed, and the registry would get the trace's id.
        configuration.tracing.tracer = nil
        configuration.connectionPool.retryConnectionEstablishment = false
        self.configuration = configuration
    }

    /// Runs `body` with a session that ends with it.
    package static func with<T: Sendable>(
        limits: TransferLimits = TransferLimits(), trusting files: [String] = [], proxies: ProxySettings = .environment,
        _ body: (HTTPSession) async throws -> T
    ) async throws -> T {
        let session = try HTTPSession(limits: limits, trusting: files, proxies: proxies)
        do {
            let value = try await body(session)
            try await session.shutdown()
            return value
        } catch {
            try await session.shutdown()
            throw error
        }
    }

    /// Ends all connections.
    package func shutdown() async throws {
        let open: [HTTPRoute: HTTPClient] = clients.withLock { $0.take() } ?? [:]
        for client in open.values { try await client.shutdown() }
    }

    private func client(for route: HTTPRoute) throws -> HTTPClient {
        try clients.withLock { clients in
            guard let open = clients else { throw CancellationError() }
            if let client = open[route] { return client }
            var configuration = self.configuration
            switch route {
            case .direct: break
            case .proxy(let proxy): configuration.proxy = proxy.configuration
            case .pinned(let host, let address):
                // The client looks an IPv6 literal up with its brackets.
                configuration.dnsOverride = [host: address.description, "[\(host)]": address.description]
            }
            let client = HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
            clients?[route] = client
            return client
        }
    }

    /// Sends one request, by the first permitted route that responds.
    private func execute(_ head: HTTPClientRequest, at url: URL, through proxy: ProxyServer?, _ reach: AddressPolicy?)
        async throws -> HTTPClientResponse
    {
        var routes: [HTTPRoute] = [proxy.map { .proxy($0) } ?? .direct]
        if let reach { routes = try await filter.routes(to: url, through: proxy, reach, limit: limits.connect) }
        var failure: any Error = CancellationError()
        for route in routes {
            do {
                // The read timeout counts from each byte; this one is for a head that comes byte by byte.
                let answer = try await client(for: route).execute(head, deadline: .distantFuture)
                filter.prefer(route)
                return answer
            } catch {
                failure = proxy?.failure(error, at: url) ?? TransferFailure.wrapping(error, at: url)
                guard (failure as? TransferFailure)?.isTransient == true else { break }
            }
        }
        throw failure
    }

    /// Sends a request, follows redirects, and returns the head of the last answer.
    ///
    /// Errors: ``TransferFailure``, ``CoveyError`` for a redirect that is not followed or a forbidden address.
    func send(_ request: HTTPRequest) async throws -> HTTPAnswer {
        guard let first = HTTPOrigin(request.url) else {
            throw CoveyError(.invalid, "\(request.url.text) is not an HTTP or HTTPS URL")
        }
        var rule = RedirectRule(limit: limits.redirects)
        var url = request.url
        while true {
            let isHome = HTTPOrigin(url) == first
            var head = HTTPClientRequest(url: url.absoluteString)
            head.method = request.method
            head.headers.add(name: "User-Agent", value: "covey")
            for (name, value) in request.headers { head.headers.add(name: name, value: value) }
            if isHome, let authorization = request.authorization {
                head.headers.add(name: "Authorization", value: authorization)
            }
            if let body = request.body { head.body = .bytes(body) }
            if let (content, size) = request.upload {
                head.body = .stream(content.map { ByteBuffer(bytes: $0) }, length: .known(size))
            }
            let proxy = try proxies.proxy(for: HTTPOrigin(url) ?? first)
            let answer = try await execute(head, at: url, through: proxy, request.reach)
            guard [301, 302, 303, 307, 308].contains(answer.status.code) else {
                return HTTPAnswer(
                    status: Int(answer.status.code), headers: answer.headers, url: url, body: answer.body)
            }
            guard request.body == nil, request.upload == nil else {
                throw CoveyError(.failure, "\(url.text) redirected a request with a body, which is not supported")
            }
            url = try rule.next(from: url, location: answer.headers.first(name: "Location"))
        }
    }

    /// Gets a document of at most 1 MiB.
    package func document(at address: String) async throws -> [UInt8] {
        guard let url = URL(string: address) else { throw CoveyError(.invalid, "\(address) is not a URL") }
        let answer = try await send(HTTPRequest(url: url))
        guard answer.status == 200 else {
            throw CoveyError(.unavailable, "\(address) returned status \(answer.status)")
        }
        return try await collect(answer, limit: 1 << 20, what: "the document")
    }

    /// The whole body of an answer. Errors: ``TransferFailure``, ``ErrorCode/exhausted`` where it is longer.
    func collect(_ answer: HTTPAnswer, limit: Int, what: String) async throws -> [UInt8] {
        var bytes: [UInt8] = []
        do {
            for try await part in answer.body {
                guard bytes.count + part.readableBytes <= limit else {
                    throw CoveyError(
                        .exhausted, "\(what) at \(answer.url.text) is larger than \(ByteCount(Int64(limit)).rounded)",
                        remedy: "use another image: this one exceeds Covey's limits", retryable: false)
                }
                bytes += part.readableBytesView
            }
        } catch let error as CoveyError {
            throw error
        } catch {
            throw TransferFailure.wrapping(error, at: answer.url)
        }
        return bytes
    }
}

extension Duration {
    /// The same for NIO.
    var timeAmount: TimeAmount {
        let (seconds, attoseconds) = components
        return .nanoseconds(seconds * 1_000_000_000 + attoseconds / 1_000_000_000)
    }
}
