package import GRPCCore
internal import Synchronization

/// Wraps an HTTP/2 client transport so that an abandoned request is reset.
///
/// By itself the transport half-closes every stream when its call returns, without waiting for the task that writes
/// the request. The server would take a cancelled upload for a complete one, and a write that lands after the close
/// fails an assertion in the transport.
package struct ResettingTransport<Base: ClientTransport>: ClientTransport {
    package typealias Bytes = Base.Bytes

    private let base: Base

    package init(_ base: Base) { self.base = base }

    package var retryThrottle: RetryThrottle? { base.retryThrottle }

    package func connect() async throws { try await base.connect() }

    package func beginGracefulShutdown() { base.beginGracefulShutdown() }

    package func config(forMethod method: MethodDescriptor) -> MethodConfig? { base.config(forMethod: method) }

    package func withStream<T: Sendable>(
        descriptor: MethodDescriptor, options: CallOptions,
        _ body: (RPCStream<Inbound, Outbound>, ClientContext) async throws -> T
    ) async throws -> T {
        try await base.withStream(descriptor: descriptor, options: options) { stream, context in
            let writer = RequestWriter(stream.outbound)
            let wrapped = RPCStream(
                descriptor: descriptor, inbound: stream.inbound, outbound: Outbound(wrapping: writer))
            do {
                let result = try await body(wrapped, context)
                await writer.endCall()
                return result
            } catch {
                await writer.endCall()
                throw error
            }
        }
    }
}

private final class RequestWriter<Element: Sendable>: ClosableRPCWriterProtocol {
    private let base: RPCWriter<Element>.Closable
    private let state = Mutex((activeWrites: 0, hasEnded: false))

    init(_ base: RPCWriter<Element>.Closable) { self.base = base }

    func write(_ part: Element) async throws {
        try state.withLock { state in
            guard !state.hasEnded else { throw CancellationError() }
            state.activeWrites += 1
        }
        defer { state.withLock { $0.activeWrites -= 1 } }
        try await base.write(part)
    }

    func write(contentsOf parts: some Sequence<Element>) async throws { for part in parts { try await write(part) } }

    /// A producer that returns because it was cancelled has not completed its request.
    func finish() async { if !Task.isCancelled { await base.finish() } }

    func finish(throwing error: any Error) async { await base.finish(throwing: error) }

    /// Other calls are not reset, because servers limit the rate of resets on a connection.
    func endCall() async {
        let isWriting = state.withLock { state in
            state.hasEnded = true
            return state.activeWrites > 0
        }
        if isWriting || Task.isCancelled { await base.finish(throwing: CancellationError()) }
    }
}
