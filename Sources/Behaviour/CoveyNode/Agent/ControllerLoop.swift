internal import CoveyModel
internal import CoveyRepositories
internal import Logging
internal import Synchronization

/// The watch and work queue of a controller.
///
/// A resource is reconciled when its record changes, when it is enqueued, and after the delay that its last
/// reconciliation returned. One resource is never reconciled twice at the same time.
final class ControllerLoop<Resource: Sendable>: Sendable {
    typealias ID = Identifier<Resource>
    /// Reads the record itself, which may be gone. Returns when to run again; nil waits for a change.
    typealias Reconciler = @Sendable (ID) async throws -> Duration?

    private struct State {
        /// The resources being reconciled, and whether each was enqueued again meanwhile.
        var active: [ID: Bool] = [:]
        var timers: [ID: Task<Void, Never>] = [:]
    }

    private let node: NodeContext
    private let isConcurrent: Bool
    private let retryDelay: Duration?
    private let state = Mutex(State())
    private let (queue, input) = AsyncStream<ID>.makeStream()

    /// - Parameters:
    ///   - isConcurrent: Whether different resources are reconciled at the same time.
    ///   - retryDelay: When a failure other than a store outage is retried; nil waits for a change.
    init(_ node: NodeContext, isConcurrent: Bool = false, retryDelay: Duration? = .seconds(5)) {
        self.node = node
        self.isConcurrent = isConcurrent
        self.retryDelay = retryDelay
    }

    func enqueue(_ id: ID) { input.yield(id) }

    func isActive(_ id: ID) -> Bool { state.withLock { $0.active[id] != nil } }

    /// Runs until it is cancelled.
    ///
    /// - Parameter observe: Sees each change before it is enqueued, for a controller that caches the records.
    func run(
        _ changes: ChangeStream<Resource>, id identify: @escaping @Sendable (Resource) -> ID,
        observe: (@Sendable (Change<Resource>) async -> Void)? = nil, reconcile: @escaping Reconciler
    ) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask {
                // If the watch fails, the loop below must end too, or the error would never surface.
                defer { self.input.finish() }
                try await self.node.follow(changes) { change in
                    await observe?(change)
                    self.enqueue(change, identify)
                }
            }
            try await run(reconcile: reconcile)
        }
    }

    /// Runs without a watch until it is cancelled, for a controller that enqueues all its work.
    func run(reconcile: @escaping Reconciler) async throws {
        defer { for timer in state.withLock({ $0.timers.values }) { timer.cancel() } }
        try await withThrowingDiscardingTaskGroup { group in
            for await id in queue where activate(id) {
                if isConcurrent {
                    group.addTask { try await self.process(id, reconcile) }
                } else {
                    try await process(id, reconcile)
                }
            }
        }
    }

    private func enqueue(_ change: Change<Resource>, _ identify: (Resource) -> ID) {
        switch change {
        case .listed(let listing): for resource in listing.items { enqueue(identify(resource)) }
        case .updated(let resource): enqueue(identify(resource))
        case .removed(let id): enqueue(id)
        case .setAside(_, let record): node.logger.error("record quarantined", metadata: ["key": "\(record.key)"])
        }
    }

    /// Returns false if the resource is active already; it is then reconciled once more afterwards.
    private func activate(_ id: ID) -> Bool {
        state.withLock { state in
            let isIdle = state.active[id] == nil
            state.active[id] = !isIdle
            return isIdle
        }
    }

    private func process(_ id: ID, _ reconcile: Reconciler) async throws {
        var isPending = true
        while isPending && !Task.isCancelled {
            let delay = try await attempt(id, reconcile)
            isPending = state.withLock { state in
                state.timers[id]?.cancel()
                state.timers[id] = delay.map { timer(for: id, after: $0) }
                let again = state.active[id] == true
                state.active[id] = again ? false : nil
                return again
            }
        }
    }

    private func attempt(_ id: ID, _ reconcile: Reconciler) async throws -> Duration? {
        do {
            return try await node.overOutages { try await reconcile(id) }
        } catch let fault as FaultInjected {
            input.finish()
            throw fault
        } catch is CancellationError {
            return nil
        } catch {
            node.logger.error("reconcile failed", metadata: ["id": "\(id)", "error": "\(error)"])
            return retryDelay
        }
    }

    private func timer(for id: ID, after delay: Duration) -> Task<Void, Never> {
        Task { [node, input] in
            do { try await node.clock.sleep(delay) } catch { return }
            input.yield(id)
        }
    }
}
