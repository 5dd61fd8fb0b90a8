internal import CoveyModel
internal import CoveyPKI
internal import CoveyRepositories

/// Exchanges a JWT for an API token. The token has no role of its own, so it loses a grant when its user does.
struct TokenExchange {
    /// No role can have this name, so a node of an older version gives the token no rights.
    private static let role = "(oidc)"

    let context: ServiceContext

    /// - Parameter ttl: Nil is an hour.
    func token(for caller: Caller, ttl: Duration?) async throws -> (token: APIToken, secret: String) {
        guard caller.claims != nil, let rights = caller.rights else {
            throw CoveyError(
                .invalid, "only a JWT can be exchanged", remedy: "set COVEY_TOKEN to a JWT of the OIDC issuer")
        }
        let (hours, ttl) = (context.settings.remote.exchangeHours, ttl ?? .seconds(3600))
        guard hours > 0 else {
            throw CoveyError(.unsupported, "this node does not exchange JWTs", remedy: "set oidc.exchange-hours")
        }
        guard ttl >= .seconds(1), ttl <= .seconds(hours * 3600) else {
            throw CoveyError(.invalid, "the token's lifetime is out of range", remedy: "use --ttl 1s to \(hours)h")
        }
        guard !rights.grants.isEmpty else {
            throw CoveyError(.denied, "\(caller) has no role", remedy: "ask an administrator for covey role grant")
        }
        let (access, now) = (context.repositories.access, context.repositories.now())
        let text = APITokenText(caHash: try PeerCertificate(pem: try await access.authority().certificate).hash)
        var spec = APIToken.Spec(role: Self.role, expiresAt: now.advanced(by: ttl))
        spec.grantees = Set(rights.grants.map(\.subject)).sorted()
        let tenant = rights.permissions[nil] == nil ? "\(rights.home)" : nil
        let token = APIToken(
            AccessMetadata(id: text.id, name: "oidc-\(text.id)", tenant: tenant, createdAt: now), spec,
            createdBy: "\(caller)")
        defer { context.access.invalidate() }
        try await access.create(exchanged: token, secret: text.secret)
        return (token, text.text)
    }
}
