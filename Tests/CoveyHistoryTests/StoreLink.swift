import CoveyModel
import CoveyRepositories
import CoveyTesting
import Synchronization

/// One daemon's connection to the cluster's store.
final class StoreLink: Store {
    private let store: MemoryStore
    private let clock: ManualClock
    private let isReachable: @Sendable () -> Bool
    private let hasSpace: @Sendable (StoreKey) -> Bool
    private let onCall: @Sendable () -> Void
    private let isDead = Atomic(false)

    init(
        to store: MemoryStore, clock: ManualClock, isReachable: @escaping @Sendable () -> Bool,
        hasSpace: @escaping @Sendable (StoreKey) -> Bool, onCall: @escaping @Sendable () -> Void
    ) {
        self.store = store
        self.clock = clock
        self.isReachable = isReachable
        self.hasSpace = hasSpace
        self.onCall = onCall
    }

    /// The daemon was killed: nothing more gets through, not even its clean-up.
    func kill() { isDead.store(true, ordering: .sequentiallyConsistent) }

    private func checkAlive() throws { if isDead.load(ordering: .sequentiallyConsistent) { throw CancellationError() } }

    private func call<T>(_ body: () async throws -> T) async throws -> T {
        onCall()
        try checkAlive()
        guard isReachable() else {
            try await clock.sleep(for: .seconds(2))
            throw CoveyError(.unavailable, "the store does not respond")
        }
        return try await body()
    }

    func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
        let stream = try await call { try await store.watch(prefix, from: revision) }
        return WatchStream { [self] in
            let answer = try await stream.makeAsyncIterator().next()
            // The etcd client reconnects a watch for as long as it takes.
            while !isReachable() { try await clock.sleep(for: .seconds(1)) }
            try checkAlive()
            return answer
        }
    }

    func get(_ key: StoreKey) async throws -> StoreEntry? { try await call { try await store.get(key) } }

    func range(_ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?) async throws -> RangePage {
        try await call { try await store.range(prefix, from: from, limit: limit, at: revision) }
    }

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        try await call {
            for case .put(let key, _, _) in transaction.success where !hasSpace(key) {
                throw CoveyError(.exhausted, "the store is out of space")
            }
            return try await store.transact(transaction)
        }
    }

    func currentRevision() async throws -> Revision { try await call { try await store.currentRevision() } }
    func grantLease(seconds: Int) async throws -> Lease {
        try await call { try await store.grantLease(seconds: seconds) }
    }
    func keepAlive(_ lease: LeaseID) async throws { try await call { try await store.keepAlive(lease) } }
    func revokeLease(_ lease: LeaseID) async throws { try await call { try await store.revokeLease(lease) } }
    func compact(_ revision: Revision) async throws { try await call { try await store.compact(revision) } }
    func run() {}
}
