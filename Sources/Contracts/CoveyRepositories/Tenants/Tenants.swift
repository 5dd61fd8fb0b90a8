package import CoveyModel

/// Tenants and their quotas. The first resource of an unknown tenant creates it, and `default` always exists.
package struct Tenants: Sendable {
    private static let kinds = ResourceKind.allCases.filter { $0 != .operation && $0 != .stack }

    let core: RepositoryCore

    /// Changes nothing of a tenant that exists. With `reach` the tenant is restricted, and gets the default quota.
    package func create(_ tenant: Tenant, reach: AddressPolicy? = nil) async throws {
        var draft = Draft()
        var record = TenantRecord(createdAt: core.now())
        if let reach, tenant != .standard { (record.reach, record.quota) = (reach, .defaultQuota) }
        draft.create(KeySpace.tenant("\(tenant)"), try TenantRecord.format.encode(record))
        _ = try await core.settle("creating tenant \(tenant)") { try await core.store.transact(draft.transaction) }
    }

    /// Drops the usage counters, which a restore or a version with other quota items leaves wrong. The next change recounts.
    package func resetUsage() async throws {
        for tenant in try await list() where try await core.store.get(KeySpace.usage("\(tenant)")) != nil {
            _ = try await core.store.transact(Transaction(success: [.delete(KeySpace.usage("\(tenant)"))]))
        }
    }

    /// Errors: ``ErrorCode/notFound``.
    package func get(_ tenant: Tenant, withUsage: Bool = true) async throws -> TenantAccount {
        let name = "\(tenant)"
        let entries = try await core.store.get(all: [KeySpace.tenant(name), KeySpace.usage(name)]).entries
        let record = try decode(entries[0], tenant)
        var usage = entries[1].flatMap { try? TenantRecord.usageFormat.decode($0.value) }
        if usage == nil, withUsage { usage = try await recount(tenant) }
        return TenantAccount(
            name: name, createdAt: record.createdAt, quota: record.quota, reach: record.reach, usage: usage ?? [:])
    }

    /// The names of all, sorted.
    package func list() async throws -> [Tenant] {
        let names = try await core.store.list(KeySpace.tenants).entries.map { KeySpace.last($0.key) }
        return Set(names + ["\(Tenant.standard)"]).sorted().compactMap { try? Tenant($0) }
    }

    /// A tenant's usage, from its resources.
    package func recount(_ tenant: Tenant) async throws -> Amounts { try await core.store.recount("\(tenant)") }

    /// A tenant's limits; none if it does not exist.
    package func quota(of tenant: String) async throws -> Amounts {
        try await core.store.get(KeySpace.tenant(tenant)).map { TenantRecord.read($0).quota } ?? [:]
    }

    /// Changes a tenant's limits. One below its usage only keeps that from growing. Errors: ``ErrorCode/notFound``.
    package func setQuota(of tenant: Tenant, change: (inout Amounts) -> Void) async throws {
        try await update(tenant) { record, draft in
            change(&record.quota)
            // Nothing is counted without a quota, so the next change recounts.
            draft.delete(KeySpace.usage("\(tenant)"))
        }
    }

    /// Sets what a tenant's VMs may reach. Errors: ``ErrorCode/notFound``.
    package func setReach(of tenant: Tenant, _ reach: AddressPolicy) async throws {
        try await update(tenant) { record, _ in record.reach = reach }
    }

    /// Restricts a tenant for which nobody has decided that yet, and except in `default` adds the default limits that
    /// it lacks. Returns whether it did.
    ///
    /// - Throws: ``ErrorCode/conflict`` if it has VMs, which may depend on private addresses.
    package func restrictIfUndecided(_ tenant: Tenant) async throws -> Bool {
        guard try await get(tenant, withUsage: false).spec.reach == nil else { return false }
        guard try await core.store.list(KeySpace.names(.machine, "\(tenant)")).entries.isEmpty else {
            throw CoveyError(
                .conflict, "the VMs of tenant \(tenant) can reach private addresses, and so could this credential",
                remedy: "restrict them with covey tenant set \(tenant) --allow none, or accept it with --allow all",
                resource: ResourceReference("tenant", "\(tenant)"), retryable: false)
        }
        try await update(tenant) { record, draft in
            guard record.reach == nil else { return }
            record.reach = AddressPolicy()
            guard tenant != .standard else { return }
            record.quota.values.merge(Amounts.defaultQuota.values) { own, _ in own }
            draft.delete(KeySpace.usage("\(tenant)"))
        }
        return true
    }

    private func update(_ tenant: Tenant, _ change: (inout TenantRecord, inout Draft) -> Void) async throws {
        let (key, format) = (KeySpace.tenant("\(tenant)"), TenantRecord.format)
        try await core.settle("changing tenant \(tenant)") { () async throws -> Void? in
            let entry = try await core.store.get(key)
            var (record, draft) = (try decode(entry, tenant), Draft())
            change(&record, &draft)
            draft.compares.append(.modRevision(key, entry?.modRevision ?? .zero))
            draft.put(key, try entry.flatMap { try? format.encode(record, over: $0.value) } ?? format.encode(record))
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Errors: ``ErrorCode/conflict`` for the default tenant, and for one that has resources.
    package func checkRemovable(_ tenant: Tenant) async throws {
        let reference = ResourceReference("tenant", "\(tenant)")
        guard tenant != .standard else {
            throw CoveyError(
                .conflict, "tenant \(tenant) cannot be removed", remedy: "delete its resources instead",
                resource: reference, retryable: false)
        }
        var held: [String] = []
        for kind in Self.kinds {
            let count = try await core.store.list(KeySpace.names(kind, "\(tenant)")).entries.count
            if count > 0 { held.append("\(count) \(kind.rawValue)\(count == 1 ? "" : "s")") }
        }
        if try await !core.store.list(KeySpace.access("\(tenant)")).entries.isEmpty {
            held.append("tokens, roles or grants")
        }
        guard held.isEmpty else {
            throw CoveyError(
                .conflict, "tenant \(tenant) still has \(held.joined(separator: ", "))",
                remedy: "list and delete them with --tenant \(tenant)", resource: reference, retryable: false)
        }
    }

    /// Idempotent. Errors: ``ErrorCode/conflict`` while it has resources.
    package func remove(_ tenant: Tenant) async throws {
        let prefixes = Self.kinds.map { KeySpace.names($0, "\(tenant)") } + [KeySpace.access("\(tenant)")]
        try await core.settle("removing tenant \(tenant)") { () async throws -> Void? in
            try await checkRemovable(tenant)
            let stacks = Stacks(core: core)
            for record in try await stacks.list(tenant).items { try await stacks.table.remove(record.metadata.id) }
            let name = "\(tenant)"
            let keys = [
                KeySpace.tenant(name), KeySpace.usage(name), KeySpace.proxyCA(name), KeySpace.proxyCertificate(name),
            ]
            let removal = Transaction(compares: prefixes.map { .prefixEmpty($0) }, success: keys.map { .delete($0) })
            return try await core.store.transact(removal).succeeded ? () : nil
        }
    }

    /// The `vmsPerNode` limits, by tenant.
    func nodeLimits() async throws -> [String: Int64] {
        try await core.store.list(KeySpace.tenants).entries.reduce(into: [:]) { limits, entry in
            limits[KeySpace.last(entry.key)] = (try? TenantRecord.format.decode(entry.value))?.quota[.vmsPerNode]
        }
    }

    private func decode(_ entry: StoreEntry?, _ tenant: Tenant) throws -> TenantRecord {
        if let entry { return TenantRecord.read(entry) }
        guard tenant == .standard else {
            throw CoveyError.notFound(
                "tenant", "\(tenant)", remedy: "see covey tenant ls, or create it with covey tenant create")
        }
        return TenantRecord(createdAt: core.now())
    }
}
