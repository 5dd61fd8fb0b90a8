internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Synchronization

/// This node's copy of the roles, tokens and grants.
///
/// It is used only within a second of a read that confirmed it. A node that is cut off from the store therefore refuses
/// remote callers instead of missing a revocation, and an idle one reads nothing.
final class AccessCache: Sendable {
    private struct Reading {
        let began: Duration
        let task: Task<AccessState, any Error>
    }

    private let access: Access
    private let elapsed: @Sendable () -> Duration
    private let reading = Mutex<Reading?>(nil)
    private let known = Mutex<AccessState?>(nil)

    /// `elapsed` is the time since some fixed instant.
    init(_ access: Access, elapsed: @escaping @Sendable () -> Duration) {
        (self.access, self.elapsed) = (access, elapsed)
    }

    /// What was read last, however long ago.
    var last: AccessState? { known.withLock { $0 } }

    /// The state as it was at most `age` ago. Errors: ``ErrorCode/unavailable``, on which a client tries another node.
    func state(within age: Duration = .seconds(1)) async throws -> AccessState {
        let task = reading.withLock { reading in
            let now = elapsed()
            if let reading, now - reading.began < age { return reading.task }
            let task = Task { try await self.read() }
            reading = Reading(began: now, task: task)
            return task
        }
        return try await task.value
    }

    /// Has the next call read again, after a change through this node.
    func invalidate() { reading.withLock { $0 = nil } }

    private func read() async throws -> AccessState {
        do {
            let state = try await withWorkDeadline(.seconds(3), "reading the access rules") { [access, last] in
                try await access.state(since: last)
            }
            known.withLock { $0 = state }
            return state
        } catch {
            throw CoveyError(
                .unavailable, "this node cannot check credentials, because its store does not respond",
                remedy: "try again, or use another node", resource: ResourceReference("daemon", "covey"))
        }
    }
}
