package import CoveyStore
internal import Synchronization

/// Counts the calls to a store, and the entries that its ranges return.
package final class CountingStore: StoreWrapper {
    /// What has been counted.
    package struct Counts: Hashable, Sendable {
        /// By the kind of call and the beginning of its first key.
        package var calls: [String: Int] = [:]
        /// The entries of all ranges.
        package var listed = 0

        /// The number of calls.
        package var total: Int { calls.values.reduce(0, +) }
    }

    package let base: any Store
    private let counts = Mutex(Counts())

    /// Wraps a store.
    package init(_ base: any Store) { self.base = base }

    /// The counts since the last call.
    package func take() -> Counts { counts.withLock { exchange(&$0, with: Counts()) } }

    package func get(_ key: StoreKey) async throws -> StoreEntry? {
        count("get", key)
        return try await base.get(key)
    }

    package func range(_ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?) async throws
        -> RangePage
    {
        count("range", prefix)
        let page = try await base.range(prefix, from: from, limit: limit, at: revision)
        counts.withLock { $0.listed += page.entries.count }
        return page
    }

    package func transact(_ transaction: Transaction) async throws -> TransactionResult {
        count(transaction.isReadOnly ? "read" : "write", transaction.success.first?.key ?? "")
        return try await base.transact(transaction)
    }

    package func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
        count("watch", prefix)
        return try await base.watch(prefix, from: revision)
    }

    private func count(_ call: String, _ key: StoreKey) {
        let parts = key.text.split(separator: "/").filter { !$0.contains(where: \.isNumber) }
        counts.withLock { $0.calls["\(call) \(parts.prefix(3).joined(separator: "/"))", default: 0] += 1 }
    }
}
