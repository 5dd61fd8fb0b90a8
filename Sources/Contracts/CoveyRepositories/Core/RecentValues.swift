internal import Synchronization

/// A small cache in two generations: when the newer one is full, the older one is dropped.
final class RecentValues<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    private struct State {
        var newer: [Key: (value: Value, cost: Int)] = [:]
        var older: [Key: (value: Value, cost: Int)] = [:]
        var cost = 0
    }

    private let limit: Int
    private let state = Mutex(State())

    /// - Parameter limit: The total cost of one generation.
    init(limit: Int) { self.limit = limit }

    func value(for key: Key) -> Value? {
        state.withLock { state in
            if let found = state.newer[key] { return found.value }
            guard let found = state.older[key] else { return nil }
            insert(found, key, &state)
            return found.value
        }
    }

    func set(_ value: Value, for key: Key, cost: Int) { state.withLock { insert((value, cost), key, &$0) } }

    private func insert(_ item: (value: Value, cost: Int), _ key: Key, _ state: inout State) {
        if state.cost > limit { state = State(older: state.newer) }
        state.cost += item.cost - (state.newer.updateValue(item, forKey: key)?.cost ?? 0)
    }
}
