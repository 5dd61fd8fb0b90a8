package import CoveyModel
internal import CoveyNode

extension LocalGateway {
    package func taskLog(
        on node: NodeID, _ task: BatchTask, _ attempt: TaskAttempt, from start: TaskLogPosition, follow: Bool,
        output: @escaping @Sendable (TaskLogChunk) async throws -> Void
    ) async throws {
        try await check(node)
        try await agent.taskOutputs.readLog(of: task, attempt, from: start, follow: follow, output: output)
    }

    package func taskFile(
        on node: NodeID, _ index: Int, of task: BatchTask, _ attempt: TaskAttempt,
        output: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        try await check(node)
        try await agent.taskOutputs.readArchive(index, of: task, attempt, output: output)
    }
}
