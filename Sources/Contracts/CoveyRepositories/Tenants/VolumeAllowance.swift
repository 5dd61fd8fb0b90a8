package import CoveyModel

/// What a tenant's quota leaves for more volumes, for a check before their data has arrived.
package struct VolumeAllowance: Sendable {
    fileprivate let empty: QuotaCheck
    fileprivate let usage: Amounts

    /// Errors: ``ErrorCode/exhausted`` if a volume of this size would be refused.
    package func check(_ size: ByteCount) throws(CoveyError) { try check([size], of: []) }

    /// The same for several volumes, together with new VMs and other items.
    package func check(_ sizes: [ByteCount], of machines: [MachineSpec], and others: Amounts = [:]) throws(CoveyError) {
        var check = empty
        check.note(from: ChargedKey.Charge(), to: ChargedKey.Charge(amounts: others))
        for machine in machines { check.note(from: ChargedKey.Charge(), to: ChargedKey.Charge(machine)) }
        for size in sizes {
            check.note(from: ChargedKey.Charge(), to: ChargedKey.Charge(amounts: [.volumes: 1, .disk: size.bytes]))
        }
        if let refusal = check.refusal(usage: usage, onNode: 0) { throw refusal }
    }
}

extension Tenants {
    /// The allowance as of now.
    package func volumeAllowance(of tenant: Tenant) async throws -> VolumeAllowance {
        let quota = try await quota(of: "\(tenant)")
        let usage: Amounts = quota.values.isEmpty ? [:] : try await get(tenant).status.usage
        return VolumeAllowance(empty: QuotaCheck("\(tenant)", quota: quota), usage: usage)
    }
}
