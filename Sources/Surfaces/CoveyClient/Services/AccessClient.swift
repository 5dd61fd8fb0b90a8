internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

/// The services `Auth`, `Tokens` and `Roles`.
package struct AccessClient: Sendable {
    let client: CoveyClient
    private var auth: Covey_V1_Auth.Client<DaemonTransport> { .init(wrapping: client.grpc) }
    private var tokens: Covey_V1_Tokens.Client<DaemonTransport> { .init(wrapping: client.grpc) }
    private var roles: Covey_V1_Roles.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Finds out, in one attempt, whether a node serves this caller.
    func probe(within limit: Duration) async throws -> CallerIdentity {
        var client = client
        client.timeout = limit
        return try CallerIdentity(
            try await client.once { [client] in try await auth.whoAmI(.init(), options: client.options) })
    }

    /// Who the daemon takes this caller for.
    package func whoAmI() async throws -> CallerIdentity {
        try CallerIdentity(try await client.repeatable { try await auth.whoAmI(.init(), options: client.options) })
    }

    /// The same, recorded in the audit log.
    package func login() async throws -> CallerIdentity {
        try CallerIdentity(try await client.repeatable { try await auth.login(.init(), options: client.options) })
    }

    /// Exchanges this caller's JWT for an API token.
    package func exchange(ttl: Duration? = nil) async throws -> (token: APIToken, secret: String) {
        let request = Covey_V1_ExchangeTokenRequest.with {
            if let ttl { $0.ttl = Google_Protobuf_Duration(milliseconds: ttl.wholeMilliseconds) }
        }
        let answer = try await client.once { try await auth.exchange(request, options: client.options) }
        return (try APIToken(answer.token), answer.secret)
    }

    /// Whether this caller has a permission in its tenant.
    package func can(_ permission: String) async throws -> Bool {
        let request = Covey_V1_CanIRequest.with { ($0.tenant, $0.permission) = (client.tenant, permission) }
        return try await client.repeatable { try await auth.canI(request, options: client.options).allowed }
    }

    /// A URL that logs a browser in to the web console. Without a role, a remote caller's own token is used.
    package func loginURL(role: String?) async throws -> (url: String, expiresAt: Timestamp, notices: [String]) {
        var request = Covey_V1_CreateLoginURLRequest.with { ($0.tenant, $0.role) = (client.namedTenant, role ?? "") }
        if case .remote(let api) = client.endpoint {
            request.host = try api.servers.first.map { try RemoteAPI.split($0).host } ?? ""
            if role == nil { request.token = api.token ?? "" }
        }
        let answer = try await client.once { [request] in
            try await auth.createLoginURL(request, options: client.options)
        }
        return (answer.url, try Timestamp(answer.expiresAt), answer.notices)
    }

    /// The URL of the HTTP listener, which a local caller opens for this long.
    package func listenerURL(for time: Duration) async throws -> String {
        var request = Covey_V1_OpenListenerRequest.with { $0.ttl = .init(milliseconds: time.wholeMilliseconds) }
        if case .remote(let api) = client.endpoint {
            request.host = try api.servers.first.map { try RemoteAPI.split($0).host } ?? ""
        }
        return try await client.once { [request] in try await auth.openListener(request, options: client.options).url }
    }

    /// The API's CA, after replacing it if `rotates`.
    package func authority(rotates: Bool = false) async throws -> (certificate: String, hash: String) {
        let answer =
            rotates
            ? try await client.once { try await auth.rotateCA(.init(), options: client.options) }
            : try await client.repeatable { try await auth.getCA(.init(), options: client.options) }
        return (answer.certificate, answer.hash)
    }

    /// Creates a token, or registers a client certificate in PEM form, which has no secret.
    package func createToken(
        _ name: String, role: String, allTenants: Bool = false, ttl: Duration? = nil, certificate: String? = nil
    ) async throws -> (token: APIToken, secret: String, notices: [String]) {
        let request = Covey_V1_CreateTokenRequest.with {
            ($0.tenant, $0.name, $0.role, $0.allTenants) = (client.namedTenant, name, role, allTenants)
            if let ttl { $0.ttl = Google_Protobuf_Duration(milliseconds: ttl.wholeMilliseconds) }
            if let certificate { $0.certificate = certificate }
        }
        let answer = try await client.once { try await tokens.create(request, options: client.options) }
        return (try APIToken(answer.token), answer.secret, answer.notices)
    }

    /// The tokens that this caller may see.
    package func listTokens() async throws -> [APIToken] {
        try await all { page in
            let request = Covey_V1_ListTokensRequest.with { ($0.tenant, $0.pageToken) = (client.namedTenant, page) }
            let answer = try await tokens.list(request, options: client.options)
            return (try answer.items.map { try APIToken($0) }, answer.nextPageToken)
        }
    }

    /// Revokes a token by its name or id.
    package func deleteToken(_ name: String) async throws -> APIToken {
        let wanted: String = (try? APITokenText(name))?.id ?? name
        return try await client.deleting(name, id: { (token: APIToken) in token.metadata.id ?? name }) { reference in
            let request: Covey_V1_DeleteTokenRequest = .with {
                $0.tenant = client.namedTenant
                $0.name = reference
            }
            return try APIToken(try await tokens.delete(request, options: client.options))
        } readFirst: {
            try await listTokens().existing { $0.metadata.name == wanted || $0.metadata.id == wanted }
        }
    }

    /// Creates a role.
    package func createRole(_ name: String, permissions: [String]) async throws -> Role {
        let request = Covey_V1_CreateRoleRequest.with {
            ($0.tenant, $0.name, $0.permissions) = (client.namedTenant, name, permissions)
        }
        return try Role(try await client.repeatable { try await roles.create(request, options: client.options) })
    }

    /// The roles that this caller may see, with their grants.
    package func listRoles() async throws -> [Role] {
        try await all { page in
            let request = Covey_V1_ListRolesRequest.with { ($0.tenant, $0.pageToken) = (client.namedTenant, page) }
            let answer = try await roles.list(request, options: client.options)
            return (try answer.items.map { try Role($0) }, answer.nextPageToken)
        }
    }

    /// Deletes a role that nobody has.
    package func deleteRole(_ name: String) async throws -> Role {
        let request = Covey_V1_DeleteRoleRequest.with { ($0.tenant, $0.name) = (client.namedTenant, name) }
        return try await client.deleting(name, id: \Role.metadata.name) { _ in
            try Role(try await roles.delete(request, options: client.options))
        } readFirst: {
            try await listRoles().existing { $0.metadata.name == name }
        }
    }

    /// Gives a user or group a role, or takes it away.
    package func set(role: String, of subject: String, allTenants: Bool = false, isGranted: Bool) async throws
        -> (grant: RoleGrant, notices: [String])
    {
        let request = Covey_V1_RoleGrantRequest.with {
            ($0.tenant, $0.role, $0.subject, $0.allTenants) = (client.namedTenant, role, subject, allTenants)
        }
        guard isGranted else { return (try await revoke(request), []) }
        let answer = try await client.repeatable { try await roles.grant(request, options: client.options) }
        return (RoleGrant(answer.grant), answer.notices)
    }

    private func revoke(_ request: Covey_V1_RoleGrantRequest) async throws -> RoleGrant {
        try await client.deleting(request.role, id: \RoleGrant.role) { _ in
            RoleGrant(try await roles.revoke(request, options: client.options).grant)
        } readFirst: {
            let tenant: String = request.tenant.isEmpty ? try await whoAmI().tenant : request.tenant
            let isGlobal: Bool = request.allTenants || request.role == Role.clusterAdmin
            let wanted: RoleGrant = RoleGrant(
                subject: request.subject, role: request.role, tenant: isGlobal ? nil : tenant)
            return try await listRoles().flatMap(\.status.grants).existing { $0 == wanted }
        }
    }

    private func all<Item: Sendable>(_ page: @Sendable (String) async throws -> ([Item], String)) async throws -> [Item]
    {
        var (all, next) = ([Item](), "")
        repeat {
            let answer = try await client.repeatable { [next] in try await page(next) }
            (all, next) = (all + answer.0, answer.1)
        } while !next.isEmpty
        return all
    }
}
