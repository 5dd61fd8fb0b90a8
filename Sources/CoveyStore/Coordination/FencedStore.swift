/// A store whose writing transactions pass through a function that adds a fence.
struct FencedStore: Store {
    let base: any Store
    let write: @Sendable (Transaction) async throws -> TransactionResult

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        transaction.isReadOnly ? try await base.transact(transaction) : try await write(transaction)
    }

    func currentRevision() async throws -> Revision { try await base.currentRevision() }
    func get(_ key: StoreKey) async throws -> StoreEntry? { try await base.get(key) }
    func range(_ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?) async throws -> RangePage {
        try await base.range(prefix, from: from, limit: limit, at: revision)
    }
    func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
        try await base.watch(prefix, from: revision)
    }
    func grantLease(seconds: Int) async throws -> Lease { try await base.grantLease(seconds: seconds) }
    func keepAlive(_ lease: LeaseID) async throws { try await base.keepAlive(lease) }
    func revokeLease(_ lease: LeaseID) async throws { try await base.revokeLease(lease) }
    func compact(_ revision: Revision) async throws { try await base.compact(revision) }
    func run() async throws { try await base.run() }
}
