internal import CoveyModel
internal import CoveySystem
internal import GRPCCore
internal import HTTPTypes
internal import Hummingbird
internal import HummingbirdCore
internal import NIOCore

/// The context of an HTTP request.
struct HTTPCall: RequestContext {
    var coreContext: CoreRequestContextStorage
    let peer: SocketAddress?

    init(source: ApplicationRequestContextSource) {
        (coreContext, peer) = (.init(source: source), source.channel.remoteAddress)
    }
}

/// Admits HTTP requests by the credentials, limits and audit log of the gRPC API.
struct HTTPGate: Sendable {
    let authenticator: Authenticator
    let limiter: CallLimiter
    let audit: AuditLog?

    /// - Parameter permission: One that is needed for all tenants.
    func respond(
        to request: Request, _ call: HTTPCall, needing permission: Permission, _ body: () async throws -> Response
    ) async -> Response {
        let address = call.peer?.ipAddress ?? "unknown"
        let method = MethodDescriptor(
            fullyQualifiedService: "HTTP", method: call.endpointPath?.filter { $0 != "/" } ?? "")
        let audited = audit.map { AuditedCall($0, method: method, source: "\(address):\(call.peer?.port ?? 0)") }
        do {
            let (caller, _) = try await authenticator.logIn(
                request.headers[.authorization], nil, from: address, limiter)
            audited?.identify(caller)
            let ticket = try await limiter.admit(caller, .reads, streamsInput: false)
            defer { ticket?.close() }
            try caller.require(permission, in: nil)
            return try await body()
        } catch let throttled as Throttled {
            var response = Response(throttled.error)
            response.headers[.retryAfter] = "\((throttled.delay?.components.seconds ?? 0) + 1)"
            return response
        } catch {
            await audited?.end(error)
            return Response(CoveyError.wrapping(error))
        }
    }
}

extension Response {
    init(_ status: HTTPResponse.Status = .ok, text: String, type: String = "text/plain; charset=utf-8") {
        self.init(status: status, headers: [.contentType: type], body: .init(byteBuffer: ByteBuffer(string: text)))
    }

    fileprivate init(_ error: CoveyError) {
        let statuses: [ErrorCode: HTTPResponse.Status] = [
            .unauthenticated: .unauthorized, .denied: .forbidden, .exhausted: .tooManyRequests,
            .unavailable: .serviceUnavailable, .deadline: .serviceUnavailable,
        ]
        let isAnonymous = error.code == .unauthenticated
        let remedy = isAnonymous ? "send a valid token in the header Authorization: Bearer TOKEN" : error.remedy
        self.init(
            statuses[error.code] ?? .internalServerError,
            text: "error: \(error.message)\n" + (remedy.map { "hint: \($0)\n" } ?? ""))
        if isAnonymous { headers[.wwwAuthenticate] = "Bearer" }
    }
}
