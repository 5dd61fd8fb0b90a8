/// A store that passes on to another one the calls that it does not implement itself.
package protocol StoreWrapper: Store {
    /// The wrapped store.
    var base: any Store { get }
}

extension StoreWrapper {
    package func currentRevision() async throws -> Revision { try await base.currentRevision() }
    package func get(_ key: StoreKey) async throws -> StoreEntry? { try await base.get(key) }
    package func range(_ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?) async throws
        -> RangePage
    {
        try await base.range(prefix, from: from, limit: limit, at: revision)
    }
    package func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
        try await base.watch(prefix, from: revision)
    }
    package func grantLease(seconds: Int) async throws -> Lease { try await base.grantLease(seconds: seconds) }
    package func keepAlive(_ lease: LeaseID) async throws { try await base.keepAlive(lease) }
    package func revokeLease(_ lease: LeaseID) async throws { try await base.revokeLease(lease) }
    package func compact(_ revision: Revision) async throws { try await base.compact(revision) }
    package func run() async throws { try await base.run() }
}
