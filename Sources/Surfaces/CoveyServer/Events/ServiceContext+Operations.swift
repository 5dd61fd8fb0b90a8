internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem

extension ServiceContext {
    /// Waits until an operation has succeeded. Errors: its own; ``ErrorCode/deadline``.
    func finish(_ operation: Operation, within limit: Duration = .seconds(3600)) async throws {
        let operations = repositories.operations
        let id = operation.metadata.id
        try await withDeadline(limit, "waiting for \(operation.spec.target)") {
            for try await _ in operations.watch(operation.metadata) {
                let status = try await operations.get(id).status
                if status.state == .succeeded { return }
                if status.state.isFinal {
                    throw status.error ?? CoveyError(.cancelled, "operation \(id) was cancelled")
                }
            }
            throw CancellationError()
        }
    }
}
