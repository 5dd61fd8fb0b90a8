internal import CoveyTelemetry
internal import GRPCCore
package import Logging
internal import Synchronization

/// Counts, times and traces every call, also one that the ``CallChain`` refuses.
struct CallObserver: ServerInterceptor {
    let logger: Logger

    func intercept<Input: Sendable, Output: Sendable>(
        request: StreamingServerRequest<Input>, context: ServerContext,
        next: @Sendable (StreamingServerRequest<Input>, ServerContext) async throws -> StreamingServerResponse<Output>
    ) async throws -> StreamingServerResponse<Output> {
        let parent = request.metadata[stringValues: TraceContext.header].first { _ in true }
        let call = ObservedCall(context.descriptor, parent: parent, logger: logger)
        var contents = try await call.run(isLast: false) { try await next(request, context).accepted.get() }
        contents.producer = { [produce = contents.producer] writer in
            try await call.run(isLast: true) { try await produce(writer) }
        }
        return StreamingServerResponse(accepted: .success(contents))
    }
}

/// A call that is being answered.
package final class ObservedCall: Sendable {
    @TaskLocal static var current: ObservedCall?

    /// The ids that a log line gets from the call in which it is written.
    package static var logMetadata: Logger.Metadata {
        let ids = ["request_id": current?.requestID.withLock { $0 }, "trace_id": current?.span?.traceID]
        return ids.compactMapValues { $0.flatMap { $0.isEmpty ? nil : .string($0) } }
    }

    /// Known once the first message has been read.
    let requestID = Mutex<String?>(nil)
    private let method: MethodDescriptor
    private let span: TraceSpan?
    private let start = ContinuousClock.now
    private let logger: Logger

    fileprivate init(_ method: MethodDescriptor, parent: String?, logger: Logger) {
        (self.method, self.logger) = (method, logger)
        span = TraceSpan(method.fullyQualifiedMethod, parent: parent, isServer: true)
    }

    /// What makes a span, on this node or another, a child of the current call.
    static var traceparent: String? { current?.span?.traceparent }

    /// Runs a part of the call. A failure ends the call.
    fileprivate func run<T>(isLast: Bool, _ body: () async throws -> T) async throws -> T {
        try await Self.$current.withValue(self) {
            do {
                let result = try await body()
                if isLast { end(nil) }
                return result
            } catch {
                end((error as? RPCError)?.code ?? .unknown)
                throw error
            }
        }
    }

    private func end(_ failure: RPCError.Code?) {
        let (name, code) = (method.fullyQualifiedMethod, failure?.description ?? "ok")
        Instrument.calls.count(name, code)
        if method.type == .unary { Instrument.callTime.observe(.now - start, name) }
        span?.end(
            ["rpc.system": "grpc", "rpc.service": method.service.fullyQualifiedService, "rpc.method": method.method],
            failure: failure?.description)
        logger.debug("call ended", metadata: ["method": "\(name)", "code": "\(code)"])
    }
}
