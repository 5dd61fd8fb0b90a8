package import CoveyModel

extension Tenants {
    /// Nil if the tenant has no storage quota.
    package func storageAllowance(of tenant: String) async throws -> StorageAllowance? {
        guard let limit = try await quota(of: tenant)[.storage] else { return nil }
        let used = try await get(try Tenant(tenant)).status.usage[.storage] ?? 0
        return StorageAllowance(tenant: tenant, limit: limit, used: used)
    }

    /// Refuses a task that the quota would not admit even in an empty tenant. Errors: ``ErrorCode/exhausted``.
    package func checkAdmissible(_ task: TaskSpec, in tenant: Tenant) async throws {
        var charge = ChargedKey.Charge(task.machine)
        // An array keeps all of its tasks until it is removed.
        charge.amounts[.tasks] = Int64(1 + (task.options.schedule == nil ? 0 : 1) + (task.options.count ?? 0))
        try await checkAdmissible(charge, in: tenant)
    }

    /// The same for a pool of `count` VMs.
    package func checkAdmissible(_ machine: MachineSpec, count: Int, in tenant: Tenant) async throws {
        guard count > 0 else { return }
        var charge = ChargedKey.Charge(machine)
        charge.amounts.values = charge.amounts.values.mapValues { $0 * Int64(count) }
        try await checkAdmissible(charge, in: tenant)
    }

    /// Refuses VMs that do not fit in the quota in the place of others. Errors: ``ErrorCode/exhausted``.
    ///
    /// - Parameter other: What is added beside VMs.
    package func checkRoom(
        for added: [MachineSpec], replacing removed: [MachineSpec], and other: Amounts = [:], in tenant: Tenant
    ) async throws {
        let limits = try await quota(of: "\(tenant)")
        guard !limits.values.isEmpty else { return }
        var check = QuotaCheck("\(tenant)", quota: limits)
        check.note(from: ChargedKey.Charge(), to: ChargedKey.Charge(amounts: other))
        for spec in added { check.note(from: ChargedKey.Charge(), to: ChargedKey.Charge(spec)) }
        for spec in removed { check.note(from: ChargedKey.Charge(spec), to: ChargedKey.Charge()) }
        if let refusal = check.refusal(usage: try await get(tenant).status.usage, onNode: 0) { throw refusal }
    }

    private func checkAdmissible(_ charge: ChargedKey.Charge, in tenant: Tenant) async throws {
        var check = QuotaCheck("\(tenant)", quota: try await quota(of: "\(tenant)"))
        check.note(from: ChargedKey.Charge(), to: charge)
        if let refusal = check.refusalWhenEmpty { throw refusal }
    }
}
