internal import CoveyModel
internal import CoveyStore
internal import Synchronization

/// The newest changes, between the writer and the watchers. A commit wakes only those whose prefix it has touched.
final class SharedChanges: Sendable {
    /// What a watcher does next.
    enum Step {
        case answer(WatchStep)
        /// Wait for a change from this revision on.
        case wait(Revision)
        /// Read the file: it asks for older changes.
        case read
    }

    private struct Waiter {
        let prefix: StoreKey
        let from: Revision
        let continuation: CheckedContinuation<Revision, any Error>
    }

    private struct State {
        var recent: RecentChanges
        var waiters: [Int: Waiter] = [:]
        var lastWaiter = 0
        var isClosed = false
    }

    private let state: Mutex<State>

    init(newest: Revision, compacted: Revision) {
        state = Mutex(State(recent: RecentChanges(newest: newest, compacted: compacted)))
    }

    /// Takes over what a commit changed.
    func publish(_ context: WriteContext) {
        let due = state.withLock { state -> [(Waiter, Revision)] in
            // After a commit with an unknown outcome, only the file has all changes.
            let hasGap = context.batches.first.map { $0.revision != state.recent.newest.next } ?? false
            state.recent.add(context.batches)
            if let compacted = context.compacted { state.recent.compacted = max(state.recent.compacted, compacted) }
            var due: [(Waiter, Revision)] = []
            var woken: [Int] = []
            for (id, waiter) in state.waiters {
                let first = context.batches.first { batch in
                    batch.revision >= waiter.from && batch.events.contains { $0.key.hasPrefix(waiter.prefix) }
                }
                guard let position = hasGap ? waiter.from : first?.revision else { continue }
                due.append((waiter, position))
                woken.append(id)
            }
            for id in woken { state.waiters[id] = nil }
            return due
        }
        for (waiter, position) in due { waiter.continuation.resume(returning: position) }
    }

    func step(_ prefix: StoreKey, from: Revision) -> Step {
        state.withLock { state in
            if from <= state.recent.compacted { return .answer(.compacted(state.recent.compacted)) }
            if from < state.recent.floor { return .read }
            let batches = state.recent.changes(prefix, from: from, limit: 16)
            return batches.isEmpty ? .wait(max(from, state.recent.newest.next)) : .answer(.changes(batches))
        }
    }

    /// Returns a revision to look from. Nothing below the prefix has changed between `from` and that one.
    func wait(_ prefix: StoreKey, from: Revision) async throws -> Revision {
        let id = state.withLock { state in
            state.lastWaiter += 1
            return state.lastWaiter
        }
        return try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { continuation in
                let result = state.withLock { state -> Result<Revision, any Error>? in
                    if Task.isCancelled { return .failure(CancellationError()) }
                    if state.isClosed { return .failure(GroupCommit.closed) }
                    if state.recent.newest >= from { return .success(from) }
                    state.waiters[id] = Waiter(prefix: prefix, from: from, continuation: continuation)
                    return nil
                }
                if let result { continuation.resume(with: result) }
            }
        } onCancel: {
            state.withLock { $0.waiters.removeValue(forKey: id) }?.continuation.resume(throwing: CancellationError())
        }
    }

    /// Fails those who wait, and all who will.
    func close() {
        let waiters = state.withLock { state in
            defer { state.waiters = [:] }
            state.isClosed = true
            return Array(state.waiters.values)
        }
        for waiter in waiters { waiter.continuation.resume(throwing: GroupCommit.closed) }
    }
}
