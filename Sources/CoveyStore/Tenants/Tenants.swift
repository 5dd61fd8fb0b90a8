package import CoveyModel

/// Tenants and their quotas. The first resource of an unknown tenant creates it, and `default` always exists.
package struct Tenants: Sendable {
    private static let kinds = ResourceKind.allCases.filter { $0 != .operation }

    let core: RepositoryCore

    /// Idempotent.
    package func create(_ tenant: Tenant) async throws {
        var draft = Draft()
        draft.create(KeySpace.tenant("\(tenant)"), try TenantRecord.format.encode(TenantRecord(createdAt: core.now())))
        _ = try await core.settle("creating tenant \(tenant)") { try await core.store.transact(draft.transaction) }
    }

    /// Gives a record to each tenant that got its resources from a version without them.
    package func migrate() async throws {
        var holders: Set = ["\(Tenant.standard)"]
        for kind in Self.kinds {
            for entry in try await core.store.list(KeySpace.names(kind)).entries {
                if let name = entry.key.text.split(separator: "/").dropFirst(2).first { holders.insert(String(name)) }
            }
        }
        let recorded = try await core.store.list(KeySpace.tenants).entries.map { KeySpace.last($0.key) }
        for name in holders.subtracting(recorded).sorted() {
            if let tenant = try? Tenant(name) { try await create(tenant) }
        }
    }

    /// Errors: ``ErrorCode/notFound``.
    package func get(_ tenant: Tenant, withUsage: Bool = true) async throws -> TenantAccount {
        let name = "\(tenant)"
        let entries = try await core.store.get(all: [KeySpace.tenant(name), KeySpace.usage(name)]).entries
        let record = try decode(entries[0], tenant)
        var usage = entries[1].flatMap { try? TenantRecord.usageFormat.decode($0.value) }
        if usage == nil, withUsage { usage = try await recount(tenant) }
        return TenantAccount(name: name, createdAt: record.createdAt, quota: record.quota, usage: usage ?? [:])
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
        try await core.store.get(KeySpace.tenant(tenant)).map { try TenantRecord.format.decode($0.value).quota } ?? [:]
    }

    /// Changes a tenant's limits. One below its usage only keeps that from growing. Errors: ``ErrorCode/notFound``.
    package func setQuota(of tenant: Tenant, change: (inout Amounts) -> Void) async throws {
        let key = KeySpace.tenant("\(tenant)")
        try await core.settle("changing the quota of tenant \(tenant)") { () async throws -> Void? in
            let entry = try await core.store.get(key)
            var (record, draft) = (try decode(entry, tenant), Draft())
            change(&record.quota)
            draft.compares.append(.modRevision(key, entry?.modRevision ?? .zero))
            draft.put(
                key,
                try entry.map { try TenantRecord.format.encode(record, over: $0.value) }
                    ?? TenantRecord.format.encode(record))
            // Nothing is counted without a quota, so the next change recounts.
            draft.delete(KeySpace.usage("\(tenant)"))
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }

    /// Idempotent. Errors: ``ErrorCode/conflict`` while it has resources.
    package func remove(_ tenant: Tenant) async throws {
        let reference = ResourceReference("tenant", "\(tenant)")
        guard tenant != .standard else {
            throw CoveyError(.conflict, "tenant \(tenant) cannot be removed", resource: reference, retryable: false)
        }
        let prefixes = Self.kinds.map { KeySpace.names($0, "\(tenant)") }
        try await core.settle("removing tenant \(tenant)") { () async throws -> Void? in
            var held: [String] = []
            for (kind, prefix) in zip(Self.kinds, prefixes) {
                let count = try await core.store.list(prefix).entries.count
                if count > 0 { held.append("\(count) \(kind.rawValue)\(count == 1 ? "" : "s")") }
            }
            guard held.isEmpty else {
                throw CoveyError(
                    .conflict, "tenant \(tenant) still has \(held.joined(separator: ", "))",
                    remedy: "list and delete them with --tenant \(tenant)", resource: reference, retryable: false)
            }
            let removal = Transaction(
                compares: prefixes.map { .prefixEmpty($0) },
                success: [.delete(KeySpace.tenant("\(tenant)")), .delete(KeySpace.usage("\(tenant)"))])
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
        if let entry { return try TenantRecord.format.decode(entry.value) }
        guard tenant == .standard else {
            throw CoveyError.notFound(
                "tenant", "\(tenant)", remedy: "see covey tenant ls, or create it with covey tenant create")
        }
        return TenantRecord(createdAt: core.now())
    }
}
