import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import FoundationEssentials
import Synchronization

/// The cluster's store and time. Every member votes, and leases do not expire without a quorum.
final class SimulatedEtcd: Sendable {
    let clock = ManualClock()
    private let leaseClock = ManualClock()
    private let base: Timestamp
    private let current = Mutex<(store: MemoryStore, expiry: Task<Void, any Error>)?>(nil)
    /// Whether each member reaches the others.
    let votes = Mutex<[String: Bool]>([:])
    /// Writes of the keys that contain this text fail for lack of space.
    let fullFor = Mutex<String?>(nil)

    /// - Parameter start: Nil is the real time.
    init(at start: Timestamp? = nil) {
        base = start ?? Timestamp(milliseconds: Int64(Date().timeIntervalSince1970 * 1000))
    }

    var now: Timestamp { base.advanced(by: clock.now.offset) }
    var hasQuorum: Bool { votes.withLock { $0.values.count(where: \.self) * 2 > $0.count } }

    /// Like etcd, it refuses a removal that would cost the quorum.
    func remove(_ member: String) throws {
        try votes.withLock { votes in
            let rest = votes.filter { $0.key != member }
            guard rest.values.count(where: \.self) * 2 > rest.count else {
                throw CoveyError(
                    .conflict, "removing \(member) would cost the quorum", remedy: "start the other voters")
            }
            votes = rest
        }
    }

    var store: MemoryStore {
        current.withLock { current in
            if let current { return current.store }
            let store = MemoryStore(incarnation: "\(UUID())", clock: StoreClock(leaseClock))
            current = (store, Task { try await store.run() })
            return store
        }
    }

    func open(_ store: any Store) async throws -> Repositories {
        try await Repositories.open(store, ids: IdentifierSource(time: { self.now }), now: { self.now })
    }

    func advance(by duration: Duration) {
        if hasQuorum { leaseClock.advance(by: duration) }
        clock.advance(by: duration)
    }

    /// Replaces the records as `covey cluster restore` does.
    func restore(_ file: String, on node: NodeID) async throws {
        let bytes = try readFile(file, limit: 1 << 30)
        var summary = BackupSummary()
        try summary.take(bytes)
        guard let header = summary.header else { throw CoveyError(.corrupt, "the backup has no header") }
        let replaced = try await store.incarnation()
        let restore = try await StoreRestore(of: summary, into: store, by: node)
        var decoder = BackupDecoder()
        try await restore.begin()
        try await restore.write(try decoder.take(bytes))
        try await StoreRestore.publish(
            store, as: "\(UUID())", of: header, replacing: replaced, ids: IdentifierSource(time: { self.now }),
            now: { self.now })
    }

    func close() { current.withLock { $0.take()?.expiry.cancel() } }
}
