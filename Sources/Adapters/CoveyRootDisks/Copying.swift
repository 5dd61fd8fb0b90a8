internal import CoveySystem

extension BlockingPool {
    /// Copies on a thread of the pool; who is cancelled raises the flag that the copy looks at.
    func copying(_ body: @escaping @Sendable (Flag) throws -> Void) async throws {
        let given = Flag()
        try await withTaskCancellationHandler {
            try await run { @Sendable () throws in try body(given) }
        } onCancel: {
            given.raise()
        }
    }
}
