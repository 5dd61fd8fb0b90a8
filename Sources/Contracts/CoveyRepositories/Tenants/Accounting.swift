internal import CoveyModel
internal import Synchronization

/// Adds its tenant to every transaction that writes a resource: the tenant's creation, and its usage under a quota.
///
/// All repositories write through it, so nothing can create or grow a resource uncounted. A tenant without a quota costs
/// one compare.
final class Accounting: Sendable {
    /// A tenant's record as it was read last. Every use compares its revision.
    private struct Known {
        var revision = Revision.zero
        var quota: Amounts = [:]
    }

    private let store: any Store
    private let now: @Sendable () -> Timestamp
    private let pause: @Sendable (Int) async throws -> Void
    private let known = Mutex<[String: Known]>([:])
    /// So only the nodes, not all of their calls, compete for a tenant's usage key.
    private let turns = Turns<String>()

    init(
        _ store: any Store, now: @escaping @Sendable () -> Timestamp,
        pause: @escaping @Sendable (Int) async throws -> Void
    ) {
        (self.store, self.now, self.pause) = (store, now, pause)
    }

    /// Errors: ``ErrorCode/exhausted`` if the quota forbids it, and nothing else would have failed it.
    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        let writes = transaction.success.compactMap { operation -> (key: ChargedKey, value: [UInt8]?)? in
            switch operation {
            case .put(let key, let value, _): ChargedKey(key).map { ($0, value) }
            case .delete(let key): ChargedKey(key).map { ($0, nil) }
            case .get: nil
            }
        }
        guard let tenant = writes.first?.key.tenant else { return try await store.transact(transaction) }
        for number in 0..<256 {
            if let result = try await attempt(transaction, writes, of: tenant) { return result }
            try await pause(number)
        }
        throw CoveyError(
            .conflict, "the usage of tenant \(tenant) keeps changing", remedy: "try again", retryable: true)
    }

    /// Nil if the tenant's record or usage has changed meanwhile.
    private func attempt(
        _ transaction: Transaction, _ writes: [(key: ChargedKey, value: [UInt8]?)], of tenant: String
    ) async throws -> TransactionResult? {
        let record = try await record(of: tenant)
        var extra = Draft()
        extra.compares = [.modRevision(KeySpace.tenant(tenant), record.revision)]
        if record.revision == .zero, writes.contains(where: { $0.value != nil }) {
            extra.put(KeySpace.tenant(tenant), try TenantRecord.format.encode(TenantRecord(createdAt: now())))
            let result = try await commit(transaction, extra, of: tenant)
            if let result, result.succeeded { known.withLock { $0[tenant] = Known(revision: result.revision) } }
            return result
        }
        guard !record.quota.values.isEmpty else { return try await commit(transaction, extra, of: tenant) }
        // The transaction itself compares the values that it replaces.
        var check = QuotaCheck(tenant, quota: record.quota)
        for (write, old) in zip(writes, try await store.get(all: writes.map(\.key.key)).entries) {
            check.note(from: write.key.charge(old?.value), to: write.key.charge(write.value))
        }
        guard check.needsUsage else {
            return try await commit(transaction, extra, of: tenant, unless: check.refusal(usage: [:], onNode: 0))
        }
        return try await turns.run(tenant) { try await charge(transaction, extra, check, to: tenant) }
    }

    private func charge(
        _ transaction: Transaction, _ extra: Draft, _ check: QuotaCheck, to tenant: String
    ) async throws -> TransactionResult? {
        let entry = try await store.get(KeySpace.usage(tenant))
        let stored = entry.flatMap { try? TenantRecord.usageFormat.decode($0.value) }
        var (usage, extra, onNode) = (stored ?? [:], extra, 0)
        if stored == nil { usage = try await store.recount(tenant) }
        for node in check.arrivals {
            let held = try await store.list(KeySpace.reservations(node)).entries
            onNode = max(onNode, held.count { (try? Reservation.format.decode($0.value))?.tenant == tenant })
        }
        let refusal = check.refusal(usage: usage, onNode: onNode)
        usage.add(check.change)
        extra.compares.append(.modRevision(KeySpace.usage(tenant), entry?.modRevision ?? .zero))
        extra.put(KeySpace.usage(tenant), try TenantRecord.usageFormat.encode(usage))
        return try await commit(transaction, extra, of: tenant, unless: refusal)
    }

    /// With a refusal it only evaluates the compares: a repeated request must find its first result, not a full quota.
    private func commit(
        _ transaction: Transaction, _ extra: Draft, of tenant: String, unless refusal: CoveyError? = nil
    ) async throws -> TransactionResult? {
        var charged = transaction
        charged.compares += extra.compares
        charged.success = refusal == nil ? transaction.success + extra.operations : []
        charged.failure += extra.compares.map { .get($0.key) }
        var result = try await store.transact(charged)
        if result.succeeded {
            if let refusal { throw refusal }
            result.results.removeLast(extra.operations.count)
            return result
        }
        let holds = zip(extra.compares, result.results.suffix(extra.compares.count)).map { compare, answer in
            if case .got(let entry) = answer { compare.holds(for: entry) } else { false }
        }
        if holds.first == false { known.withLock { $0[tenant] = nil } }
        result.results.removeLast(extra.compares.count)
        return holds.contains(false) ? nil : result
    }

    private func record(of tenant: String) async throws -> Known {
        if let cached = known.withLock({ $0[tenant] }) { return cached }
        guard let entry = try await store.get(KeySpace.tenant(tenant)) else { return Known() }
        let record = Known(revision: entry.modRevision, quota: TenantRecord.read(entry).quota)
        known.withLock { $0[tenant] = record }
        return record
    }
}
