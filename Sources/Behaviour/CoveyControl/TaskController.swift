package import CoveyModel
package import CoveyRepositories
internal import CoveyScheduler
internal import CoveySystem
internal import CoveyTelemetry
package import Logging

/// Advances tasks, and starts the queued ones.
///
/// It remembers nothing between passes, and every write compares what it has read, so a second controller is safe.
package struct TaskController: Sendable {
    private static let (batch, concurrency) = (64, 8)

    private let repositories: Repositories
    private let node: NodeID
    private let index: PlacementIndex?
    private let now: @Sendable () -> Timestamp
    private let clock: StoreClock
    private let logger: Logger

    /// - Parameter node: The node that it runs on.
    package init(
        _ repositories: Repositories, node: NodeID, index: PlacementIndex? = nil,
        now: @escaping @Sendable () -> Timestamp,
        clock: StoreClock = StoreClock(), logger: Logger
    ) {
        (self.repositories, self.node, self.now, self.clock, self.logger) = (repositories, node, now, clock, logger)
        self.index = index
    }

    /// Runs until it is cancelled. Errors: the store's.
    package func run() async throws {
        while true {
            let changes = index?.changes()
            let (revision, isBlocked, pause) = try await pass()
            let end = clock.elapsed() + pause
            let wait: @Sendable () async throws -> Void = {
                try await repositories.taskQueue.waitForChange(
                    after: revision, isBlocked: isBlocked, until: end, clock: clock)
            }
            // The index may learn of free capacity only after the pass.
            if isBlocked, let changes {
                try await untilFirst(wait) { for await _ in changes { return } }
            } else {
                try await wait()
            }
            try Task.checkCancellation()
        }
    }

    /// Acts once. Returns the revision that it started from, whether tasks remain queued, and how long it may rest.
    @discardableResult
    package func pass() async throws -> (revision: Revision, isBlocked: Bool, pause: Duration) {
        let due = try await repositories.taskQueue.due(limit: Self.batch)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (number, id) in due.tasks.enumerated() {
                if number >= Self.concurrency { try await group.next() }
                group.addTask { try await step(id) }
            }
            try await group.waitForAll()
        }
        let isBlocked = try await TaskDispatcher(repositories: repositories, node: node, index: index, logger: logger)
            .dispatch()
        // The wall clock may be set, and a step that has failed is tried again.
        let longest = Duration.seconds(isBlocked || !due.tasks.isEmpty ? 5 : due.wake == nil ? 300 : 30)
        return (due.revision, isBlocked, min(max(due.wake?.since(now()) ?? longest, .zero), longest))
    }

    private func step(_ id: TaskID) async throws {
        var judged: AttemptResult?
        do {
            try await repositories.taskQueue.step(id) { task, news, refusal in
                if task.metadata.id == id {
                    judged = task.status.phase == .running ? task.status.attempts.last?.result : nil
                }
                return TaskPlanner.next(task, news: news, refusal: refusal, now: now())
            }
            if let judged { Instrument.taskAttempts.count(judged.outcome.rawValue) }
        } catch let error as CoveyError where ![.unavailable, .outcomeUnknown].contains(error.code) {
            logger.log(
                level: error.code == .conflict ? .debug : .error, "cannot advance a task",
                metadata: ["task": "\(id)", "error": "\(error)"])
        }
    }
}
