package import CoveyModel
internal import Synchronization

/// Who uses a node's machines from outside: sessions, copies and forwarded connections.
package final class MachineVisits: Sendable {
    /// What is known of a machine.
    package struct Count: Hashable, Sendable {
        /// Visits that go on.
        package var open = 0
        /// Visits that ever began.
        package var begun: UInt64 = 0
    }

    private let counts = Mutex<[MachineID: Count]>([:])

    /// Nobody uses anything.
    package init() {}

    /// What is known of a machine's visits since the daemon began.
    package func count(_ id: MachineID) -> Count { counts.withLock { $0[id] ?? Count() } }

    /// Uses a machine for the time of `body`.
    package func during<T>(
        _ id: MachineID, isolation: isolated (any Actor)? = #isolation, _ body: () async throws -> T
    ) async rethrows -> T {
        counts.withLock { counts in
            counts[id, default: Count()].open += 1
            counts[id, default: Count()].begun += 1
        }
        defer { counts.withLock { $0[id]?.open -= 1 } }
        return try await body()
    }

    /// Forgets a machine that is gone.
    func forget(_ id: MachineID) { counts.withLock { $0[id] = nil } }
}
