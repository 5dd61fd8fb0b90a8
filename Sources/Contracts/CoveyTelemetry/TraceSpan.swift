package import CoveyModel
internal import Tracing

/// A span of the daemon's tracer, whose parent may have run in another process or have been read from the store.
package struct TraceSpan: Sendable {
    private let span: any Span

    /// Starts a span; nil if there is neither a tracer nor a parent.
    ///
    /// - Parameters:
    ///   - parent: A `traceparent`. Without a valid one the span starts a trace.
    ///   - start: Nil is now.
    package init?(_ name: String, parent: String?, isServer: Bool = false, from start: Timestamp? = nil) {
        var context = InstrumentationContext.topLevel
        if let parent { context.trace = TraceContext(traceparent: parent) }
        span = InstrumentationSystem.tracer.startSpan(
            name, context: context, ofKind: isServer ? .server : .internal, at: Self.instant(start))
        guard span.context.trace != nil else { return nil }
    }

    /// What makes another span its child.
    package var traceparent: String? { span.context.trace?.traceparent }
    /// The trace's id, for logs.
    package var traceID: String? { span.context.trace?.traceID }

    /// - Parameters:
    ///   - failure: An error code. Messages stay out of traces, since they may hold a tenant's data.
    ///   - end: Nil is now.
    package func end(_ attributes: [String: String] = [:], failure: String? = nil, at end: Timestamp? = nil) {
        if span.isRecording {
            span.updateAttributes { for (key, value) in attributes { $0[key] = value } }
            if let failure { span.setStatus(SpanStatus(code: .error, message: failure)) }
        }
        span.end(at: Self.instant(end))
    }

    private static func instant(_ time: Timestamp?) -> DefaultTracerClock.Timestamp {
        time.map { .init(nanosecondsSinceEpoch: UInt64(clamping: $0.milliseconds) &* 1_000_000) }
            ?? DefaultTracerClock.now
    }
}
