internal import CoveyModel
internal import CoveyRepositories

/// A role that the caller hands out, by a token or a grant.
struct Delegation {
    /// Nil is all tenants.
    let tenant: Tenant?
    private let role: String
    private let caller = Caller.acting

    /// - Parameter permission: What the method needs, which has been checked for one tenant only.
    init(_ role: String, tenant name: String, allTenants: Bool, needing permission: Permission) throws {
        guard !role.isEmpty else {
            throw CoveyError(.invalid, "the request does not specify a role", remedy: "list them with covey role ls")
        }
        self.role = role
        tenant = allTenants || role == Role.clusterAdmin ? nil : try Tenant(named: name)
        try caller.require(permission, in: tenant)
        guard tenant != nil || name.isEmpty else {
            throw CoveyError(
                .invalid, "\(allTenants ? "--all-tenants" : "role \(role)") is for all tenants, not for one",
                remedy: "omit --tenant, or give the role admin in that tenant")
        }
    }

    /// Nobody can grant more than they hold.
    func check(_ role: Role) throws { try caller.require(role, in: tenant) }

    /// Makes the tenant safe for somebody who is not trusted with the host. Returns what the caller should know.
    func prepare(_ context: ServiceContext) async throws -> [String] {
        let (tenants, state) = (context.repositories.tenants, try await context.access.state(within: .zero))
        // An older node would let a forwarded call do everything, and restrict no VM.
        try ClusterFeature.access.require(on: try await context.repositories.nodes.list().items)
        guard let tenant, let role = state.role(role, in: "\(tenant)") else { return [] }
        try check(role)
        var notices: [String] = []
        if try await ifFound({ try await tenants.get(tenant, withUsage: false) }) == nil {
            try caller.require(Permission(.tenant, .create), in: nil, for: "a new tenant")
            try await tenants.create(tenant, reach: AddressPolicy())
            notices.append("created tenant \(tenant) with the default quota; see covey quota show \(tenant)")
        }
        guard role.permissions.contains(where: { $0.verb != .read }) else { return notices }
        if try await tenants.restrictIfUndecided(tenant) {
            notices.append(
                "the VMs of tenant \(tenant) can no longer reach private addresses; "
                    + "to allow some: covey tenant set \(tenant) --allow CIDR")
            if tenant != .standard { notices.append("default limits apply to it; see covey quota show \(tenant)") }
        }
        if try await tenants.quota(of: "\(tenant)").values.isEmpty {
            notices.append("tenant \(tenant) has no quota, and can fill the hosts; see covey quota set --help")
        }
        return notices
    }
}

extension Caller {
    /// Errors: ``ErrorCode/denied`` unless it has all that a role would allow there.
    func require(_ role: Role, in tenant: Tenant?) throws(CoveyError) {
        // A permission of a newer version cannot be compared, so only somebody who has every right can pass it on.
        let isKnown = role.permissions.count == role.spec.permissions.count
        for permission in isKnown ? role.permissions.sorted() : MethodRule.clusterAdmin.permissions
        where tenant == nil || !permission.isClusterWide || !isKnown {
            try require(permission, in: tenant, for: "role \(role.metadata.name)")
        }
    }
}
