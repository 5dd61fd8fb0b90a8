internal import CoveyAPI
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes
internal import SwiftProtobuf

/// `/v1/session`: logs a browser in and out.
struct ConsoleSessions: Sendable {
    let context: ServiceContext
    let transport: DirectTransport
    let request: MessageType

    func create(_ exchange: HTTPExchange) async throws {
        let message = try request.serialize(json: try await exchange.content.json())
        let asked = try Covey_V1_CreateSessionRequest(serializedBytes: message)
        guard
            let session = asked.code.isEmpty
                ? SessionCookie(token: asked.token, ownsToken: false)
                : context.loginCodes.redeem(asked.code, at: context.elapsed())
        else {
            throw Problem(
                .unauthorized, "this login URL has been used, or has expired", remedy: "run covey ui for a new one",
                code: .unauthenticated)
        }
        let caller = HTTPCaller(transport: transport, exchange: exchange, authorization: "Bearer \(session.token)")
        do { try await caller.call(Covey_V1_Auth.Method.Login.descriptor) { [] } } catch {
            var problem = Problem(error)
            if problem.status == .unauthorized { problem.error.remedy = "check the token, or run covey ui" }
            throw problem
        }
        let (key, header) = try session.seal(for: exchange)
        try await exchange.send(json: ["key": .text(key)], headers: [.setCookie: header])
    }

    func delete(_ exchange: HTTPExchange) async throws {
        if let session = SessionCookie(of: exchange), session.ownsToken {
            let caller = HTTPCaller(transport: transport, exchange: exchange, authorization: "Bearer \(session.token)")
            do { try await caller.call(Covey_V1_Auth.Method.Logout.descriptor) { [] } } catch
                where Problem(error).status == .unauthorized
            {
                // The token has expired, or is revoked already.
            }
        }
        try await exchange.send(json: [:], headers: [.setCookie: SessionCookie.removal(for: exchange)])
    }
}
