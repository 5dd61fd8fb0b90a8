internal import CoveyAPI
internal import CoveyModel
internal import CoveyPKI
internal import CoveyRepositories
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Tokens`.
struct TokenService: Covey_V1_Tokens.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Tokens",
        [
            RPC("Create", .tenant((.token, .create)), .post("tokens")),
            RPC("List", .tenantOrAll(.token, .read), .get("tokens")),
            RPC("Delete", .tenantOrAll(.token, .delete), .delete("tokens/{name}")),
        ], models: [ModelForm(Covey_V1_APIToken.self, APIToken.init)])

    private static let day = Duration.seconds(86400)

    let context: ServiceContext

    func create(request: Covey_V1_CreateTokenRequest, context call: ServerContext) async throws
        -> Covey_V1_CreateTokenResponse
    {
        let delegation = try Delegation(
            request.role, tenant: request.tenant, allTenants: request.allTenants, needing: Permission(.token, .create))
        try Names.checkLabel(request.name, kind: "token")
        let (access, now, caller) = (context.repositories.access, context.repositories.now(), Caller.acting)
        let ttl =
            request.hasTtl ? Duration.milliseconds(try request.ttl.milliseconds("ttl", days: 3650)) : Self.day * 90
        guard ttl >= .seconds(1) else {
            throw CoveyError(.invalid, "the token's lifetime is out of range", remedy: "use --ttl 1s to 3650d")
        }
        let certificate = request.hasCertificate ? try PeerCertificate(pem: request.certificate) : nil
        guard certificate?.node == nil, certificate?.expiresAt ?? now >= now else {
            throw CoveyError(.invalid, "the certificate has expired, or names a node", remedy: "create a new one")
        }
        var notices = try await delegation.prepare(context)
        // Or a token could extend its own life.
        let parent = "\(caller)".hasPrefix("token:") ? caller.rights?.expiresAt : nil
        let expiry = [parent, certificate?.expiresAt].compactMap(\.self).reduce(now.advanced(by: ttl), min)
        if expiry == parent { notices.append("it expires with the token that created it, at \(expiry)") }
        if context.settings.remote.listen == nil, context.peers == nil, !context.http.isOpen {
            notices.append("this host does not serve remote callers; set api.listen, such as 0.0.0.0:7443")
        }
        let text = APITokenText(caHash: try PeerCertificate(pem: try await access.authority().certificate).hash)
        let token = APIToken(
            AccessMetadata(id: text.id, name: request.name, tenant: delegation.tenant?.description, createdAt: now),
            .init(role: request.role, expiresAt: expiry, certificate: try certificate?.hash), createdBy: "\(caller)")
        defer { context.access.invalidate() }
        try await access.create(token, secret: certificate == nil ? text.secret : nil, check: delegation.check)
        return .with {
            ($0.token, $0.secret, $0.notices) = (.init(token), certificate == nil ? text.text : "", notices)
        }
    }

    func list(request: Covey_V1_ListTokensRequest, context call: ServerContext) async throws
        -> Covey_V1_ListTokensResponse
    {
        let page = try Page(try await tokens(request.tenant, .read), size: request.pageSize, token: request.pageToken) {
            $0.subject
        }
        return .with { ($0.items, $0.nextPageToken) = (page.items.map { .init($0) }, page.next) }
    }

    func delete(request: Covey_V1_DeleteTokenRequest, context call: ServerContext) async throws -> Covey_V1_APIToken {
        let id = (try? APITokenText(request.name))?.id ?? request.name
        let found = try await tokens(request.tenant, .delete).filter { $0.metadata.name == id || $0.metadata.id == id }
        guard let token = found.first else {
            // What was given may be a part of a secret, which must not reach a log.
            throw CoveyError(
                .notFound, "there is no token with this name or id", remedy: "list them with covey token ls")
        }
        guard found.count == 1 else {
            throw CoveyError(
                .conflict, "several tenants have a token named \(id)", remedy: "add --tenant, or use its id")
        }
        defer { context.access.invalidate() }
        try await context.repositories.access.remove(token)
        return .init(token)
    }

    private func tokens(_ tenant: String, _ verb: Permission.Verb) async throws -> [APIToken] {
        let scope = try Caller.acting.scope(named: tenant, for: Permission(.token, verb))?.description
        return try await context.access.state(within: .zero).tokens.filter {
            scope == nil || $0.metadata.tenant == scope
        }
    }
}
