/// Runs two tasks until one returns or throws, and cancels the other.
package func untilFirst(
    _ one: @escaping @Sendable () async throws -> Void, or other: @escaping @Sendable () async throws -> Void
) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask(operation: one)
        group.addTask(operation: other)
        defer { group.cancelAll() }
        try await group.next()
    }
}

/// Suspends until the task is cancelled.
package func waitForCancellation() async throws -> Never {
    while true { try await Task.sleep(for: .seconds(86400)) }
}
