internal import CoveyStore
internal import GRDB
internal import Synchronization

/// The ``CurrentEntries`` between the writer and the readers. There are none while the file may differ from them.
final class SharedEntries: Sendable {
    private struct State {
        var entries: CurrentEntries?
        var needsLoad = true
    }

    private let state = Mutex(State())

    /// Nil if the file has to be read instead.
    func read<T: Sendable>(_ body: (CurrentEntries) -> T?) -> T? { state.withLock { $0.entries.flatMap(body) } }

    /// Only the writer may call it, between commits.
    func loadIfNeeded(_ db: Database) throws {
        guard state.withLock({ $0.needsLoad }) else { return }
        let loaded = State(entries: try CurrentEntries(db), needsLoad: false)
        state.withLock { $0 = loaded }
    }

    func apply(_ batches: [WatchBatch]) {
        state.withLock { state in
            for batch in batches { state.entries?.apply(batch) }
            if state.entries?.isTooLarge == true { state.entries = nil }
        }
    }

    /// For a commit that may or may not have happened.
    func invalidate() { state.withLock { $0 = State() } }
}
