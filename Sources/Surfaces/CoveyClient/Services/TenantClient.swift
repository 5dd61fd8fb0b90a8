internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var tenants: TenantClient { TenantClient(client: self) } }

/// Tenants and their quotas.
package struct TenantClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Tenants.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Creates a tenant, unless it exists.
    package func create(_ name: String) async throws -> TenantAccount {
        try TenantAccount(
            try await client.repeatable { try await rpc.create(.with { $0.name = name }, options: options) })
    }

    /// A tenant with its quota and usage.
    package func get(of name: String) async throws -> TenantAccount {
        try TenantAccount(
            try await client.repeatable { try await rpc.get(.with { $0.tenant = name }, options: options) })
    }

    /// Whether the daemon says that this client's tenant does not exist.
    package func lacksTenant() async -> Bool {
        do {
            _ = try await client.once {
                try await rpc.get(.with { ($0.tenant, $0.withoutUsage) = (tenant, true) }, options: options)
            }
            return false
        } catch { return (error as? CoveyError)?.code == .notFound }
    }

    /// All tenants by name.
    package func list() async throws -> [TenantAccount] {
        var (all, token) = ([TenantAccount](), "")
        repeat {
            let request = Covey_V1_ListTenantsRequest.with { $0.pageToken = token }
            let answer = try await client.repeatable { try await rpc.list(request, options: options) }
            all += try answer.items.map { try TenantAccount($0) }
            token = answer.nextPageToken
        } while !token.isEmpty
        return all
    }

    /// Deletes a tenant that has no resources.
    ///
    /// - Parameter force: Purges what it has in the trash, which is returned.
    @discardableResult
    package func delete(_ name: String, force: Bool = false) async throws -> [String] {
        let request = Covey_V1_DeleteTenantRequest.with {
            $0.name = name
            $0.force = force
        }
        return try await client.deleting(name, id: { (_: [String]) in name }) { _ in
            try await rpc.delete(request, options: options).lost
        } readFirst: {
            _ = try await get(of: name)
            return []
        }
    }

    /// Sets some of a tenant's limits, and removes others.
    package func setQuota(of name: String, _ limits: Amounts, removing removed: [QuotaItem] = []) async throws
        -> TenantAccount
    {
        let request = Covey_V1_SetQuotaRequest.with {
            ($0.name, $0.limits, $0.removed) = (name, limits.values, removed.map(\.rawValue))
        }
        return try TenantAccount(try await client.repeatable { try await rpc.setQuota(request, options: options) })
    }

    /// Sets which private addresses a tenant may reach.
    package func setReach(of name: String, _ reach: AddressPolicy) async throws -> TenantAccount {
        let request = Covey_V1_SetReachRequest.with { ($0.name, $0.reach) = (name, .init(reach)) }
        return try TenantAccount(try await client.repeatable { try await rpc.setReach(request, options: options) })
    }
}
