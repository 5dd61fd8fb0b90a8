internal import CoveyAPI
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes
internal import NIOCore

/// Everything that the HTTP listener serves.
struct HTTPSite: Sendable {
    private let endpoints: [Endpoint]
    private let transport: DirectTransport
    private let origins: OriginCheck
    private let sessions: ConsoleSessions
    private let monitoring: MonitoringRoutes?
    private let pages: ConsolePages
    private let document: OpenAPIDocument

    init(_ context: ServiceContext, transport: DirectTransport, monitoring: MonitoringRoutes?) throws {
        let types = try APITypes()
        endpoints = try Endpoint.all(types)
        (self.transport, self.monitoring) = (transport, monitoring)
        origins = OriginCheck(names: context.settings.remote.names)
        sessions = ConsoleSessions(
            context: context, transport: transport, request: try types.message("CreateSessionRequest"))
        pages = ConsolePages(file: context.settings.consoleFile)
        document = OpenAPIDocument(endpoints, version: context.settings.version.version)
    }

    func respond(_ exchange: HTTPExchange) async throws {
        let target = try RequestTarget(exchange.head.path ?? "/")
        if target.path.count == 1, MonitoringRoutes.paths.contains(target.path[0]) {
            try Self.require([.get, .head], of: exchange)
            guard let monitoring else {
                throw Problem(.notFound, "monitoring is off", remedy: "set http.listen", code: .notFound)
            }
            return try await monitoring.respond(to: target.path[0], exchange)
        }
        try origins.check(exchange)
        guard target.path.first == "v1" else {
            try Self.require([.get, .head], of: exchange)
            guard target.path == ["openapi.json"] else { return try await pages.send(target.path, exchange) }
            return try await exchange.send(.ok, document.json, type: "application/json")
        }
        if target.path == ["v1", "session"] {
            try Self.require([.post, .delete], of: exchange)
            return try await exchange.head.method == .post ? sessions.create(exchange) : sessions.delete(exchange)
        }
        let authorization = exchange.headers[.authorization] ?? SessionCookie(of: exchange).map { "Bearer \($0.token)" }
        let caller = HTTPCaller(transport: transport, exchange: exchange, authorization: authorization)
        try await RoutedRequest(endpoint: try endpoint(target, exchange), target: target, caller: caller).respond()
    }

    private func endpoint(_ target: RequestTarget, _ exchange: HTTPExchange) throws(Problem) -> Endpoint {
        let path = target.path.dropFirst()
        if let found = endpoints.first(where: { $0.route.method == exchange.head.method && $0.matches(path) }) {
            return found
        }
        let others = endpoints.filter { $0.matches(path) }.map(\.route.method)
        if !others.isEmpty { try Self.require(others, of: exchange) }
        throw Problem(
            .notFound, "there is no such route", remedy: "see /openapi.json; write a / within a name as %2F",
            code: .notFound)
    }

    private static func require(_ methods: [HTTPRequest.Method], of exchange: HTTPExchange) throws(Problem) {
        guard !methods.contains(exchange.head.method) else { return }
        let allowed = methods.map(\.rawValue).joined(separator: ", ")
        var problem = Problem(.methodNotAllowed, "this route does not take this method", remedy: "use \(allowed)")
        problem.headers[.allow] = allowed
        throw problem
    }
}
