internal import CoveyServer
internal import ServiceLifecycle

/// Work that runs until it is cancelled, which a graceful shutdown does.
struct LoopService: Service {
    let loop: @Sendable () async throws -> Void

    func run() async throws {
        do { try await cancelWhenGracefulShutdown(loop) } catch is CancellationError {
            // That is how it ends.
        }
    }
}

/// The API. It lets calls that are under way end, for a moment.
struct ServerService: Service {
    let server: APIServer
    let listeners: [Latch]
    let onReady: @Sendable () -> Void

    func run() async throws {
        try await withGracefulShutdownHandler {
            try await server.run(after: listeners, onReady: onReady)
        } onGracefulShutdown: {
            server.beginShutdown()
        }
    }
}
