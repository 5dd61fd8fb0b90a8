internal import CoveyModel
internal import Synchronization

/// The entries that this process has last read or written; nil for an absent key. They may be out of date.
typealias RecentEntries = RecentValues<StoreKey, StoreEntry?>

extension RepositoryCore {
    /// Runs a read-modify-write on recent entries instead of reading them: `docs/adr/0076-speculation.md`.
    ///
    /// Its first write compares all entries that it was given. If one has changed, or if it writes nothing, `body` runs
    /// again on the store itself. So it must have no other effect before that write, and catch only ``CoveyError``s.
    @_semantics("optimize.sil.specialize.generic.never")
    func speculate<T>(_ body: (RepositoryCore) async throws -> T) async throws -> T {
        let speculation = Speculation(store, recent)
        do {
            let result = try await body(over(speculation))
            if !speculation.isUnconfirmed { return result }
        } catch {
            if !speculation.isUnconfirmed { throw error }
        }
        return try await body(self)
    }
}

/// Notes all point reads and writes in ``RecentEntries``.
struct RecordingStore: StoreWrapper {
    let base: any Store
    let recent: RecentEntries
    let viewWrites: ViewWrites

    func get(_ key: StoreKey) async throws -> StoreEntry? {
        let entry = try await base.get(key)
        note(key, entry)
        return entry
    }

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        let result = try await base.transact(transaction)
        for (operation, outcome) in zip(result.succeeded ? transaction.success : transaction.failure, result.results) {
            if outcome == .put || outcome == .deleted(true) { viewWrites.note(operation.key, at: result.revision) }
            switch operation {
            case .get(let key): if case .got(let entry) = outcome { note(key, entry) }
            case .delete(let key): note(key, nil)
            case .put(let key, let value, let lease):
                // The response lacks the creation revision and the version, which no repository reads.
                note(
                    key,
                    StoreEntry(
                        key: key, value: value, createRevision: .zero, modRevision: result.revision, version: 0,
                        lease: lease))
            }
        }
        return result
    }

    private func note(_ key: StoreKey, _ entry: StoreEntry?) {
        recent.set(entry, for: key, cost: 256 + (entry?.value.count ?? 0))
    }
}

/// Serves point reads from ``RecentEntries`` until the first write.
private final class Speculation: StoreWrapper {
    private struct Stale: Error {}

    /// Leaves room for the compares of fences and quotas.
    private static let mostCompares = Transaction.operationLimit - 8

    let base: any Store
    private let recent: RecentEntries
    /// What the served entries must still be; nil after the first write.
    private let assumed = Mutex<[Compare]?>([])

    init(_ base: any Store, _ recent: RecentEntries) { (self.base, self.recent) = (base, recent) }

    var isUnconfirmed: Bool { assumed.withLock { $0?.isEmpty == false } }

    func get(_ key: StoreKey) async throws -> StoreEntry? {
        if let entries = assume([key]) { entries[0] } else { try await base.get(key) }
    }

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        if transaction.isReadOnly {
            guard transaction.compares.isEmpty, let entries = assume(transaction.success.map(\.key)) else {
                return try await base.transact(transaction)
            }
            return TransactionResult(succeeded: true, revision: .zero, results: entries.map { .got($0) })
        }
        // If the write throws, it may have been applied, so the body must not run again.
        guard let compares = assumed.withLock({ $0.take() }), !compares.isEmpty else {
            return try await base.transact(transaction)
        }
        var checked = Transaction(compares: transaction.compares, success: transaction.success)
        for compare in compares where !checked.compares.contains(compare) { checked.compares.append(compare) }
        if let result = try await commit(checked) { return result }
        assumed.withLock { $0 = compares }
        throw Stale()
    }

    /// Nil if nothing was written, and outdated entries may be the reason.
    private func commit(_ transaction: Transaction) async throws -> TransactionResult? {
        guard transaction.compares.count <= Self.mostCompares else { return nil }
        do {
            let result = try await base.transact(transaction)
            return result.succeeded ? result : nil
        } catch let error as CoveyError
            where error.code == .invalid || error.code == .exhausted && error.resource?.kind == "tenant"
        {
            // These refusals come before the compares are evaluated.
            return nil
        }
    }

    /// Nil unless all keys are known. An unknown event is taken to be the first of its kind.
    private func assume(_ keys: [StoreKey]) -> [StoreEntry?]? {
        var entries: [StoreEntry?] = []
        for key in keys {
            let known = recent.value(for: key)
            guard known != nil || key.hasPrefix(KeySpace.allEvents) else { return nil }
            entries.append(known ?? nil)
        }
        return assumed.withLock { assumed in
            assumed? += zip(keys, entries).map { Compare.modRevision($0, $1?.modRevision ?? .zero) }
            return assumed == nil ? nil : entries
        }
    }
}
