internal import Synchronization

/// Remembers what stored bytes decode to. The store is still read every time, so a result is never stale.
final class DecodeCache: Sendable {
    private struct State {
        var records: [StoreKey: (bytes: [UInt8], value: any Sendable)] = [:]
        var size = 0

        mutating func remove(_ key: StoreKey) { size -= records.removeValue(forKey: key)?.bytes.count ?? 0 }
    }

    private let limit: Int
    private let state = Mutex(State())

    /// - Parameter limit: The most stored bytes to remember. The default fits a node with 4,096 ordinary VMs.
    init(limit: Int = 8 << 20) { self.limit = limit }

    /// The entry's value, decoded only if its bytes differ from last time.
    func value<Value: Sendable>(of entry: StoreEntry, decode: () throws -> Value) rethrows -> Value {
        let known = state.withLock { $0.records[entry.key] }
        if let known, known.bytes == entry.value, let value = known.value as? Value { return value }
        let value = try decode()
        state.withLock { state in
            state.remove(entry.key)
            state.records[entry.key] = (entry.value, value)
            state.size += entry.value.count
            guard state.size > limit else { return }
            // At random: evicting the oldest would make a listing that does not fit miss every time.
            for key in state.records.keys.shuffled() where state.size > limit / 8 * 7 { state.remove(key) }
        }
        return value
    }

    func forget(_ key: StoreKey) { state.withLock { $0.remove(key) } }
}
