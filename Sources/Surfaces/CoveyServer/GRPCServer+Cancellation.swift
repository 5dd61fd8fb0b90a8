internal import GRPCCore

extension GRPCServer {
    /// Like `serve()`, but a cancellation first closes the listener, and gives the calls a second to end.
    ///
    /// If `serve()` is cancelled while it listens, NIO drops a connection that was just accepted, and traps.
    func serveUntilCancelled() async throws {
        let serving = Task { try await self.serve() }
        try await withTaskCancellationHandler {
            try await serving.value
        } onCancel: {
            self.beginGracefulShutdown()
            Task {
                try? await Task.sleep(for: .seconds(1))
                serving.cancel()
            }
        }
    }
}
