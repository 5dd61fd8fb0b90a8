internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Tenants`.
struct TenantService: Covey_V1_Tenants.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Tenants",
        [
            RPC("Create", .cluster((.tenant, .create)), .post("tenants")),
            RPC("Get", .tenant((.tenant, .read)), .get("tenants/{tenant}")),
            RPC("List", .cluster((.tenant, .read)), .get("tenants")),
            RPC("Delete", .cluster((.tenant, .delete)), .delete("tenants/{name}")),
            RPC("SetQuota", .cluster((.tenant, .change)), .patch("tenants/{name}/quota")),
            RPC("SetReach", .cluster((.tenant, .change), (.hostNetwork, .use)), .put("tenants/{name}/reach")),
        ], models: [ModelForm(Covey_V1_TenantAccount.self, TenantAccount.init)])

    let context: ServiceContext
    private var repositories: Repositories { context.repositories }
    private var tenants: Tenants { repositories.tenants }

    func create(request: Covey_V1_CreateTenantRequest, context: ServerContext) async throws -> Covey_V1_TenantAccount {
        let tenant = try Tenant(request.name)
        try await tenants.create(tenant, reach: AddressPolicy())
        return .init(try await tenants.get(tenant))
    }

    func get(request: Covey_V1_GetTenantRequest, context: ServerContext) async throws -> Covey_V1_TenantAccount {
        .init(try await tenants.get(try Tenant(named: request.tenant), withUsage: !request.withoutUsage))
    }

    func list(request: Covey_V1_ListTenantsRequest, context: ServerContext) async throws -> Covey_V1_ListTenantsResponse
    {
        let page = try Page(try await tenants.list(), size: request.pageSize, token: request.pageToken) { "\($0)" }
        var response = Covey_V1_ListTenantsResponse()
        for tenant in page.items {
            if let account = try await ifFound({ try await tenants.get(tenant) }) {
                response.items.append(.init(account))
            }
        }
        response.nextPageToken = page.next
        return response
    }

    func delete(request: Covey_V1_DeleteTenantRequest, context call: ServerContext) async throws
        -> Covey_V1_DeleteTenantResponse
    {
        let tenant = try Tenant(request.name)
        _ = try await tenants.get(tenant, withUsage: false)
        try await tenants.checkRemovable(tenant)
        let trash = try await TrashSurvey(of: "", in: tenant, context)
        if let error = trash.errors.first {
            throw CoveyError(
                .conflict, "tenant \(tenant) may have data in the trash: \(error.message)",
                remedy: "bring that node back, or remove it with covey node rm", retryable: false)
        }
        if !request.force {
            guard trash.losses.isEmpty else {
                throw CoveyError(
                    .conflict, "tenant \(tenant) still has \(trash.losses.abridged) in the trash",
                    remedy:
                        "restore what you need (covey trash ls --tenant \(tenant)); --force deletes the rest for good",
                    resource: ResourceReference("tenant", "\(tenant)"), retryable: false)
            }
        }
        // A later tenant of this name must not find them.
        try await trash.purge(context)
        try await tenants.remove(tenant)
        return .with { $0.lost = trash.losses }
    }

    func setReach(request: Covey_V1_SetReachRequest, context: ServerContext) async throws -> Covey_V1_TenantAccount {
        let tenant = try Tenant(request.name)
        try ClusterFeature.access.require(on: try await repositories.nodes.list().items)
        try await tenants.setReach(of: tenant, try AddressPolicy(request.reach))
        return .init(try await tenants.get(tenant))
    }

    func setQuota(request: Covey_V1_SetQuotaRequest, context: ServerContext) async throws -> Covey_V1_TenantAccount {
        let (tenant, names) = (try Tenant(request.name), request.limits.keys + request.removed)
        if let unknown = names.first(where: { QuotaItem(rawValue: $0) == nil }) {
            throw CoveyError(
                .invalid, "\"\(unknown.prefix(64))\" is not a quota item",
                remedy: "use \(QuotaItem.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        guard request.limits.values.allSatisfy({ $0 >= 0 }) else {
            throw CoveyError(.invalid, "a limit cannot be negative", remedy: "remove it instead")
        }
        // An older daemon on the same store would not count.
        try ClusterFeature.quotas.require(on: try await repositories.nodes.list().items)
        try await tenants.setQuota(of: tenant) { quota in
            for name in request.removed { quota.values[name] = nil }
            quota.values.merge(request.limits) { $1 }
        }
        return .init(try await tenants.get(tenant))
    }
}
