internal import CoveyClient
internal import CoveyModel
internal import Crypto
internal import Synchronization

/// The newest execs, in memory: a client creates, starts and inspects one in three requests, and names no container.
final class ExecTable: Sendable {
    struct Entry: Sendable {
        /// Its id in Covey.
        let id = CoveyClient.requestID()
        let machine: MachineID
        let program: Program
        let stdout: Bool
        let stderr: Bool
        let size: TerminalSize?
        let detachKeys: DetachSequence
        var isStarted = false
        /// Whether its client is connected. The node may not know it yet.
        var isAttached = false
        var exitCode: Int32?
        var cost = 0
    }

    /// Bytes for all entries, each of which counts as at least 4 KiB.
    private static let capacity = 32 << 20
    private let state = Mutex<(entries: [String: Entry], order: [String], used: Int)>(([:], [], 0))

    /// Returns the id for the client. `cost` is the size of its request.
    func add(_ entry: Entry, cost: Int) -> String {
        var entry = entry
        entry.cost = max(cost, 4096)
        let key = SHA256.hash(data: Array(entry.id.utf8)).hexadecimal
        store(key, entry)
        return key
    }

    /// Brings back an exec that ran for so long that it was dropped.
    func finish(_ key: String, _ entry: Entry, code: Int32?) {
        var entry = entry
        entry.exitCode = code
        store(key, entry)
    }

    func update(_ key: String, _ change: (inout Entry) throws -> Void) throws -> Entry {
        try state.withLock { state in
            guard var entry = state.entries[key] else { throw CoveyError(.notFound, "No such exec instance: \(key)") }
            try change(&entry)
            state.entries[key] = entry
            return entry
        }
    }

    private func store(_ key: String, _ entry: Entry) {
        state.withLock { state in
            guard state.entries.updateValue(entry, forKey: key) == nil else { return }
            state.order.append(key)
            state.used += entry.cost
            while state.used > Self.capacity {
                state.used -= state.entries.removeValue(forKey: state.order.removeFirst())?.cost ?? 0
            }
        }
    }
}
