/// What is left of a tenant's storage quota, for one upload, image build or collection.
package struct StorageAllowance: Hashable, Sendable {
    private let tenant: String
    private let limit: Int64
    private let used: Int64

    /// Takes the limit and the usage in bytes.
    package init(tenant: String, limit: Int64, used: Int64) {
        (self.tenant, self.limit, self.used) = (tenant, limit, used)
    }

    /// Checks the total number of bytes that `what` has written or is about to. Errors: ``ErrorCode/exhausted``.
    package func check(_ bytes: Int64, for what: String) throws(CoveyError) {
        let left = max(0, limit - used)
        guard bytes > left else { return }
        throw CoveyError(
            .exhausted,
            "\(what) would exceed the storage quota of tenant \(tenant): limit \(ByteCount(limit).rounded), "
                + "in use \(ByteCount(used).rounded), requested more than \(ByteCount(left).rounded)",
            remedy: "delete images, snapshots or tasks, or raise the limit: covey quota set \(tenant) --storage SIZE",
            resource: ResourceReference("tenant", tenant), retryable: false)
    }
}
