internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Roles`.
struct RoleService: Covey_V1_Roles.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Roles",
        [
            RPC("Create", .tenantOrAll(.role, .create), .post("roles")),
            RPC("List", .tenantOrAll(.role, .read), .get("roles")),
            RPC("Delete", .tenantOrAll(.role, .delete), .delete("roles/{name}")),
            RPC("Grant", .tenant((.role, .change)), .post("roles/{role}/grant")),
            RPC("Revoke", .tenant((.role, .change)), .post("roles/{role}/revoke")),
        ], models: [ModelForm(Covey_V1_Role.self, Role.init), ModelForm(Covey_V1_RoleGrant.self, RoleGrant.init)])

    let context: ServiceContext
    private var access: Access { context.repositories.access }

    func create(request: Covey_V1_CreateRoleRequest, context call: ServerContext) async throws -> Covey_V1_Role {
        let tenant = try scope(request.tenant, .create)
        guard (1...256).contains(request.permissions.count) else {
            throw CoveyError(
                .invalid, "a role needs 1 to 256 permissions", remedy: "add --allow, such as --allow vm:read")
        }
        let permissions = try request.permissions.flatMap { try Permission.parse($0) }
        if tenant != nil, let wide = permissions.first(where: \.isClusterWide) {
            throw CoveyError(
                .invalid, "\(wide) has no effect in the role of one tenant", remedy: "omit it, or omit --tenant")
        }
        let role = Role(
            AccessMetadata(name: request.name, tenant: tenant?.description, createdAt: context.repositories.now()),
            permissions: permissions.map(\.description))
        try Caller.acting.require(role, in: tenant)
        defer { context.access.invalidate() }
        try await access.create(role)
        return .init(role)
    }

    func list(request: Covey_V1_ListRolesRequest, context call: ServerContext) async throws
        -> Covey_V1_ListRolesResponse
    {
        let (tenant, state) = (
            try scope(request.tenant, .read)?.description, try await context.access.state(within: .zero)
        )
        let visible = state.roles.filter { tenant == nil || $0.metadata.tenant ?? tenant == tenant }
        let page = try Page(visible, size: request.pageSize, token: request.pageToken) {
            "\($0.metadata.tenant ?? "")/\($0.metadata.name)"
        }
        let items = page.items.map { role in
            var role = role
            role.status.grants = state.holders(of: role).filter { tenant == nil || $0.tenant == tenant }
            return Covey_V1_Role(role)
        }
        return .with { ($0.items, $0.nextPageToken) = (items, page.next) }
    }

    func delete(request: Covey_V1_DeleteRoleRequest, context call: ServerContext) async throws -> Covey_V1_Role {
        let tenant = try scope(request.tenant, .delete)
        guard let role = try await context.access.state(within: .zero).role(request.name, in: tenant?.description)
        else {
            throw CoveyError.notFound(
                "role", String(request.name.prefix(64)), remedy: "see covey role ls; a tenant's own role needs --tenant"
            )
        }
        if role.metadata.tenant == nil { try Caller.acting.require(Permission(.role, .delete), in: nil) }
        defer { context.access.invalidate() }
        try await access.remove(role)
        return .init(role)
    }

    func grant(request: Covey_V1_RoleGrantRequest, context call: ServerContext) async throws
        -> Covey_V1_RoleGrantResponse
    {
        let (delegation, grant) = try read(request)
        var notices = try await delegation.prepare(context)
        if context.settings.remote.oidc == nil { notices.append("this node accepts no JWTs; set oidc.issuer") }
        defer { context.access.invalidate() }
        try await access.grant(grant, check: delegation.check)
        return .with { ($0.grant, $0.notices) = (.init(grant), notices) }
    }

    func revoke(request: Covey_V1_RoleGrantRequest, context call: ServerContext) async throws
        -> Covey_V1_RoleGrantResponse
    {
        let grant = try read(request).grant
        // A mistyped name must not look like a revocation.
        guard try await context.access.state(within: .zero).grants.contains(grant) else {
            throw CoveyError(
                .notFound,
                "\(grant.subject) does not have role \(grant.role.prefix(64)) in "
                    + (grant.tenant.map { "tenant \($0)" } ?? "all tenants"),
                remedy: "covey role inspect lists a role's grants")
        }
        defer { context.access.invalidate() }
        try await access.revoke(grant)
        return .with { $0.grant = .init(grant) }
    }

    private func scope(_ tenant: String, _ verb: Permission.Verb) throws -> Tenant? {
        try Caller.acting.scope(named: tenant, for: Permission(.role, verb))
    }

    private func read(_ request: Covey_V1_RoleGrantRequest) throws -> (delegation: Delegation, grant: RoleGrant) {
        let parts = request.subject.split(separator: ":", maxSplits: 1)
        guard parts.count == 2, ["user", "group"].contains(parts[0]), request.subject.utf8.count <= 256,
            request.subject.unicodeScalars.allSatisfy({ $0.properties.generalCategory != .control })
        else {
            throw CoveyError(
                .invalid, "the subject must be user:NAME or group:NAME, of at most 256 bytes",
                remedy: "a token gets its role when it is created: covey token create --role")
        }
        let delegation = try Delegation(
            request.role, tenant: request.tenant, allTenants: request.allTenants, needing: Permission(.role, .change))
        return (
            delegation, RoleGrant(subject: request.subject, role: request.role, tenant: delegation.tenant?.description)
        )
    }
}
