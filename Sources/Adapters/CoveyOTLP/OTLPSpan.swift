internal import CoveyTelemetry
internal import Synchronization
package import Tracing

/// A span of an ``OTLPTracer``. It keeps its attributes and its status, but no events or links.
package final class OTLPSpan: Tracing.Span {
    struct Record: Sendable {
        let id: TraceContext
        let parent: UInt64?
        var name: String
        let kind: SpanKind
        let start: UInt64
        var end: UInt64?
        var attributes: SpanAttributes = [:]
        var status: SpanStatus?
    }

    package let context: InstrumentationContext
    private let record: Mutex<Record>
    private let finish: @Sendable (Record) -> Void

    init(_ record: Record, context: InstrumentationContext, finish: @escaping @Sendable (Record) -> Void) {
        (self.context, self.finish) = (context, finish)
        self.record = Mutex(record)
    }

    package var isRecording: Bool { record.withLock { $0.id.isSampled && $0.end == nil } }

    package var operationName: String {
        get { record.withLock { $0.name } }
        set { record.withLock { $0.name = newValue } }
    }

    package var attributes: SpanAttributes {
        get { record.withLock { $0.attributes } }
        set { record.withLock { $0.attributes = newValue } }
    }

    package func setStatus(_ status: SpanStatus) { record.withLock { $0.status = status } }
    package func addEvent(_ event: SpanEvent) {}
    package func addLink(_ link: SpanLink) {}

    package func recordError<Instant: TracerInstant>(
        _ error: any Error, attributes: SpanAttributes, at instant: @autoclosure () -> Instant
    ) {
        setStatus(SpanStatus(code: .error))
    }

    package func end<Instant: TracerInstant>(at instant: @autoclosure () -> Instant) {
        let end = instant().nanosecondsSinceEpoch
        let ended = record.withLock { record -> Record? in
            guard record.id.isSampled, record.end == nil else { return nil }
            record.end = max(end, record.start)
            return record
        }
        if let ended { finish(ended) }
    }
}
