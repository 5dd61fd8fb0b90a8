internal import CoveyAPI
internal import CoveyModel
internal import CoveyPKI
internal import CoveyRepositories
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Auth`.
struct AuthService: Covey_V1_Auth.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Auth",
        [
            RPC("WhoAmI", MethodRule(.authenticated), .get("auth/whoami")),
            RPC("Login", MethodRule(.authenticated).audited, .post("auth/login")),
            RPC("Logout", MethodRule(.authenticated).audited, .post("auth/logout")),
            RPC("Exchange", MethodRule(.authenticated).audited, .post("auth/exchange")),
            RPC("CanI", MethodRule(.authenticated), .get("auth/can-i")),
            RPC("ListPermissions", MethodRule(.authenticated), .get("auth/permissions")),
            RPC("CreateLoginURL", MethodRule(.authenticated).audited, .post("auth/login-url")),
            RPC("OpenListener", MethodRule(.authenticated).audited, .post("auth/listener")),
            RPC("GetCA", MethodRule(.authenticated), .get("auth/ca")),
            RPC("RotateCA", .clusterAdmin, .post("auth/rotate-ca")),
        ], models: [ModelForm(Covey_V1_CallerIdentity.self, CallerIdentity.init)])

    let context: ServiceContext

    func whoAmI(request: Covey_V1_WhoAmIRequest, context call: ServerContext) -> Covey_V1_CallerIdentity {
        let caller = Caller.acting
        let grants = caller.rights?.grants ?? [RoleGrant(subject: "\(caller)", role: Role.clusterAdmin, tenant: nil)]
        return .init(
            CallerIdentity(
                subject: "\(caller)", tenant: "\(caller.home)", grants: grants, expiresAt: caller.rights?.expiresAt))
    }

    func login(request: Covey_V1_WhoAmIRequest, context call: ServerContext) -> Covey_V1_CallerIdentity {
        whoAmI(request: request, context: call)
    }

    func logout(request: Covey_V1_WhoAmIRequest, context call: ServerContext) async throws -> Covey_V1_APIToken {
        guard let token = Caller.acting.token, token.isConsoleSession || token.spec.grantees != nil else {
            throw CoveyError(.invalid, "this credential is not a session", remedy: "revoke a token with covey token rm")
        }
        defer { context.access.invalidate() }
        try await context.repositories.access.remove(token)
        return .init(token)
    }

    func exchange(request: Covey_V1_ExchangeTokenRequest, context call: ServerContext) async throws
        -> Covey_V1_CreateTokenResponse
    {
        let ttl = request.hasTtl ? Duration.milliseconds(try request.ttl.milliseconds("ttl", days: 3650)) : nil
        let (token, secret) = try await TokenExchange(context: context).token(for: Caller.acting, ttl: ttl)
        return .with { ($0.token, $0.secret) = (.init(token), secret) }
    }

    func canI(request: Covey_V1_CanIRequest, context call: ServerContext) throws -> Covey_V1_CanIResponse {
        let (permissions, tenant) = (try Permission.parse(request.permission), try Tenant(named: request.tenant))
        return .with { $0.allowed = permissions.allSatisfy { Caller.acting.may($0, in: tenant) } }
    }

    func listPermissions(request: Covey_V1_ListPermissionsRequest, context call: ServerContext) throws
        -> Covey_V1_ListPermissionsResponse
    {
        let tenant = try Tenant(named: request.tenant)
        let all = Permission.Kind.allCases.flatMap { kind in kind.verbs.map { Permission(kind, $0) } }.sorted()
        func held(in tenant: Tenant?) -> [String] { all.filter { Caller.acting.may($0, in: tenant) }.map { "\($0)" } }
        return .with { ($0.items, $0.cluster) = (held(in: tenant), held(in: nil)) }
    }

    func createLoginURL(request: Covey_V1_CreateLoginURLRequest, context call: ServerContext) async throws
        -> Covey_V1_CreateLoginURLResponse
    {
        guard request.token.utf8.count <= 4096, request.token.isEmpty || request.role.isEmpty else {
            throw CoveyError(.invalid, "give either a role, or a token of at most 4096 bytes")
        }
        let base = try await listenerURL(request.host, for: SessionCookie.lifetime + LoginCodes.lifetime)
        var created = Covey_V1_CreateTokenResponse()
        if request.token.isEmpty {
            let token = Covey_V1_CreateTokenRequest.with {
                ($0.tenant, $0.name) = (
                    request.tenant, APIToken.consolePrefix + String(UInt32.random(in: .min ... .max), radix: 36)
                )
                $0.role = !request.role.isEmpty ? request.role : request.tenant.isEmpty ? Role.clusterAdmin : "admin"
                $0.ttl = .init(milliseconds: SessionCookie.lifetime.wholeMilliseconds)
            }
            created = try await TokenService(context: context).create(request: token, context: call)
            AuditedCall.current?.note(result: created.token.name, id: created.token.id)
        }
        let session = SessionCookie(
            token: created.hasToken ? created.secret : request.token, ownsToken: created.hasToken)
        let code = context.loginCodes.issue(session, for: "\(Caller.acting)", at: context.elapsed())
        return .with {
            $0.url = "\(base)/login#\(code)"
            ($0.expiresAt, $0.notices) = (
                .init(context.repositories.now().advanced(by: LoginCodes.lifetime)), created.notices
            )
        }
    }

    func openListener(request: Covey_V1_OpenListenerRequest, context call: ServerContext) async throws
        -> Covey_V1_OpenListenerResponse
    {
        let time = Caller.acting.rights == nil ? try request.ttl.milliseconds("ttl", days: 3650) : 0
        let url = try await listenerURL(request.host, for: .milliseconds(time))
        return .with { $0.url = url }
    }

    func getCA(request: Covey_V1_GetAPIAuthorityRequest, context call: ServerContext) async throws
        -> Covey_V1_APIAuthority
    {
        try message(try await context.repositories.access.authority())
    }

    func rotateCA(request: Covey_V1_RotateAPIAuthorityRequest, context call: ServerContext) async throws
        -> Covey_V1_APIAuthority
    {
        let access = context.repositories.access
        defer { context.access.invalidate() }
        return try message(try await access.authority(replacing: try await access.authority()))
    }

    private func message(_ authority: APIAuthority) throws -> Covey_V1_APIAuthority {
        let certificate = authority.reissued ?? authority.certificate
        let hash = try PeerCertificate(pem: certificate).hash
        return .with { ($0.certificate, $0.hash) = (certificate, hash) }
    }

    private func listenerURL(_ name: String, for time: Duration) async throws -> String {
        guard name.utf8.allSatisfy({ $0 > 32 && $0 < 127 && !"/#?@".utf8.contains($0) }) else {
            throw CoveyError(.invalid, "the host is not a DNS name or an IP address")
        }
        guard context.http.isOpen || Caller.acting.rights == nil else {
            throw CoveyError(
                .unsupported, "this node does not serve the web console or the HTTP API",
                remedy: "set http.listen in its configuration, such as 0.0.0.0:7480, or run this command on the host")
        }
        let address = try await context.http.open(for: time)
        let host = !address.isWildcard ? "\(address.ip)" : name.isEmpty ? "localhost" : name
        let authority = "\(host.contains(":") ? "[\(host)]" : host):\(address.port)"
        return "\(address.isLoopback ? "http" : "https")://\(authority)"
    }
}
