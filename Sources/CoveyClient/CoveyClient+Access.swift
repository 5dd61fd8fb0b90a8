internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient {
    /// Creates a tenant, unless it exists.
    package func createTenant(_ name: String) async throws -> TenantAccount {
        try TenantAccount(try await repeatable { try await tenants.create(.with { $0.name = name }, options: options) })
    }

    /// A tenant with its quota and usage.
    package func account(of name: String) async throws -> TenantAccount {
        try TenantAccount(try await repeatable { try await tenants.get(.with { $0.tenant = name }, options: options) })
    }

    /// Whether the daemon says that this client's tenant does not exist.
    package func lacksTenant() async -> Bool {
        do {
            _ = try await once {
                try await tenants.get(.with { ($0.tenant, $0.withoutUsage) = (tenant, true) }, options: options)
            }
            return false
        } catch { return (error as? CoveyError)?.code == .notFound }
    }

    /// All tenants by name.
    package func listTenants() async throws -> [TenantAccount] {
        var (all, token) = ([TenantAccount](), "")
        repeat {
            let request = Covey_V1_ListTenantsRequest.with { $0.pageToken = token }
            let answer = try await repeatable { try await tenants.list(request, options: options) }
            all += try answer.items.map { try TenantAccount($0) }
            token = answer.nextPageToken
        } while !token.isEmpty
        return all
    }

    /// Deletes a tenant that has no resources.
    package func deleteTenant(_ name: String) async throws {
        _ = try await repeatable { try await tenants.delete(.with { $0.name = name }, options: options) }
    }

    /// Sets some of a tenant's limits, and removes others.
    package func setQuota(of name: String, _ limits: Amounts, removing removed: [QuotaItem] = []) async throws
        -> TenantAccount
    {
        let request = Covey_V1_SetQuotaRequest.with {
            ($0.name, $0.limits, $0.removed) = (name, limits.values, removed.map(\.rawValue))
        }
        return try TenantAccount(try await repeatable { try await tenants.setQuota(request, options: options) })
    }

    /// Sets which private addresses a tenant may reach.
    package func setReach(of name: String, _ reach: AddressPolicy) async throws -> TenantAccount {
        let request = Covey_V1_SetReachRequest.with { ($0.name, $0.reach) = (name, .init(reach)) }
        return try TenantAccount(try await repeatable { try await tenants.setReach(request, options: options) })
    }

    /// Lets every tenant use an image, or ends that.
    package func shareImage(_ name: String, _ isShared: Bool) async throws -> Image {
        let request = Covey_V1_ShareRequest.with { ($0.tenant, $0.name, $0.shared) = (tenant, name, isShared) }
        return try Image(try await repeatable { try await images.share(request, options: options) })
    }

    /// Lets every tenant use a kernel, or ends that.
    package func shareKernel(_ name: String, _ isShared: Bool) async throws -> Kernel {
        let request = Covey_V1_ShareRequest.with { ($0.tenant, $0.name, $0.shared) = (tenant, name, isShared) }
        return try Kernel(try await repeatable { try await kernels.share(request, options: options) })
    }

    /// The newest matching entries of all nodes, and why those of some are missing.
    package func listAudit(_ filter: AuditFilter) async throws -> (entries: [AuditEntry], unreachable: [String: String])
    {
        let answer = try await repeatable { try await audit.list(.init(filter), options: longOptions) }
        return (try answer.items.map { try AuditEntry($0) }, answer.unreachable)
    }

    /// Checks the audit log of every node.
    package func verifyAudit() async throws -> [AuditVerdict] {
        try await repeatable { try await audit.verify(.init(), options: longOptions) }.items.map {
            AuditVerdict(node: $0.node, entries: $0.entries, problems: $0.problems)
        }
    }
}
