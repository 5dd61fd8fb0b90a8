internal import CoveyModel
internal import CoveyStore
internal import Synchronization

/// A store that remembers whether it had to tell its caller of a fault: that it cannot answer now, or does not know.
final class WitnessStore: StoreWrapper {
    let base: any Store
    private let told = Mutex<CoveyError?>(nil)

    /// Beside a store.
    init(_ base: any Store) { self.base = base }

    /// The last fault that was told; nil for none.
    var fault: CoveyError? { told.withLock { $0 } }

    private func witnessed<T: Sendable>(_ body: () async throws -> T) async throws -> T {
        do { return try await body() } catch let error as CoveyError {
            if error.code == .unavailable || error.code == .outcomeUnknown { told.withLock { $0 = error } }
            throw error
        }
    }

    func currentRevision() async throws -> Revision { try await witnessed { try await base.currentRevision() } }
    func get(_ key: StoreKey) async throws -> StoreEntry? { try await witnessed { try await base.get(key) } }

    func range(
        _ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?
    ) async throws -> RangePage {
        try await witnessed { try await base.range(prefix, from: from, limit: limit, at: revision) }
    }

    func transact(_ transaction: Transaction) async throws -> TransactionResult {
        try await witnessed { try await base.transact(transaction) }
    }

    func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
        let answers = try await witnessed { try await base.watch(prefix, from: revision) }.makeAsyncIterator()
        return WatchStream { [self] in try await witnessed { try await answers.next() } }
    }

    func grantLease(seconds: Int) async throws -> Lease {
        try await witnessed { try await base.grantLease(seconds: seconds) }
    }

    func keepAlive(_ lease: LeaseID) async throws { try await witnessed { try await base.keepAlive(lease) } }
    func revokeLease(_ lease: LeaseID) async throws { try await witnessed { try await base.revokeLease(lease) } }
    func compact(_ revision: Revision) async throws { try await witnessed { try await base.compact(revision) } }
}
