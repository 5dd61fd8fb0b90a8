internal import CoveyModel
internal import CoveyRepositories

/// What one upload may write: the rest of its tenant's storage quota.
struct UploadBudget {
    private let allowance: StorageAllowance?
    private var written: Int64 = 0

    init(_ tenant: Tenant, _ context: ServiceContext) async throws {
        allowance = try await context.repositories.tenants.storageAllowance(of: "\(tenant)")
    }

    /// Returns the bytes of a message. Errors: ``ErrorCode/exhausted``.
    mutating func charge(_ bytes: some Collection<UInt8>) throws(CoveyError) -> [UInt8] {
        written += Int64(bytes.count)
        try allowance?.check(written, for: "the upload")
        return Array(bytes)
    }
}
