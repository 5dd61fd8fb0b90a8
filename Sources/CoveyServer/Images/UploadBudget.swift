internal import CoveyModel
internal import CoveyStore

/// What one upload may write: the rest of its tenant's storage quota.
struct UploadBudget {
    private let tenant: Tenant
    private let limit: Int64?
    private let used: Int64
    private var written: Int64 = 0

    init(_ tenant: Tenant, _ context: ServiceContext) async throws {
        self.tenant = tenant
        limit = try await context.repositories.tenants.quota(of: "\(tenant)")[.storage]
        used = limit == nil ? 0 : try await context.repositories.tenants.get(tenant).status.usage[.storage] ?? 0
    }

    /// Returns the bytes of a message. Errors: ``ErrorCode/exhausted``.
    mutating func charge(_ bytes: some Collection<UInt8>) throws(CoveyError) -> [UInt8] {
        written += Int64(bytes.count)
        guard let limit, written > limit - used else { return Array(bytes) }
        throw CoveyError(
            .exhausted,
            "the upload would exceed the storage quota of tenant \(tenant): limit \(ByteCount(limit).rounded), "
                + "in use \(ByteCount(used).rounded), requested more than \(ByteCount(max(0, limit - used)).rounded)",
            remedy: "delete images or snapshots, or raise the limit: covey quota set \(tenant) --storage SIZE",
            resource: ResourceReference("tenant", "\(tenant)"), retryable: false)
    }
}
