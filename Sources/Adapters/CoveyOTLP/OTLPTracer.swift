internal import AsyncHTTPClient
internal import CoveyModel
internal import CoveyTelemetry
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL
internal import Synchronization
package import Tracing

/// Sends spans to a collector as OTLP over HTTP. Ending a span only queues it, and a full queue drops it.
package final class OTLPTracer: Tracer {
    private static let batch = 512

    private let settings: OTLPSettings
    private let queue = Mutex<[OTLPSpan.Record]>([])

    /// A tracer that sends nothing before ``run(report:)``.
    package init(_ settings: OTLPSettings) { self.settings = settings }

    /// Makes it the tracer of this process. It must be called at most once.
    package func install() { InstrumentationSystem.bootstrap(self) }

    package func startSpan<Instant: TracerInstant>(
        _ operationName: String, context: @autoclosure () -> InstrumentationContext, ofKind kind: SpanKind,
        at instant: @autoclosure () -> Instant, function: String, file fileID: String, line: UInt
    ) -> OTLPSpan {
        var context = context()
        let parent = context.trace
        let trace = parent?.trace ?? .random(in: 1 ... .max)
        let isChosen = Double(UInt64(truncatingIfNeeded: trace) >> 11) * 0x1p-53 < settings.ratio
        let own = TraceContext(
            trace: trace, span: .random(in: 1 ... .max),
            isSampled: settings.followsParent ? parent?.isSampled ?? isChosen : isChosen)
        context.trace = own
        let record = OTLPSpan.Record(
            id: own, parent: parent?.span, name: operationName, kind: kind, start: instant().nanosecondsSinceEpoch)
        return OTLPSpan(record, context: context) { [self] record in
            let fits = queue.withLock { queue in
                if queue.count >= settings.queueLimit { return false }
                queue.append(record)
                return true
            }
            if !fits { Instrument.droppedSpans.count() }
        }
    }

    package func forceFlush() {}

    package func inject<Carrier, Inject: Injector>(
        _ context: InstrumentationContext, into carrier: inout Carrier, using injector: Inject
    ) where Inject.Carrier == Carrier {
        if let trace = context.trace { injector.inject(trace.traceparent, forKey: TraceContext.header, into: &carrier) }
    }

    package func extract<Carrier, Extract: Extractor>(
        _ carrier: Carrier, into context: inout InstrumentationContext, using extractor: Extract
    ) where Extract.Carrier == Carrier {
        context.trace = extractor.extract(key: TraceContext.header, from: carrier).flatMap(TraceContext.init)
    }

    /// Sends the queued spans until it is cancelled. Those that the collector does not take are dropped.
    ///
    /// - Parameter report: Gets the first failure after a success.
    package func run(report: @Sendable (String) -> Void) async throws {
        var tls = TLSConfiguration.makeClientConfiguration()
        if let ca = settings.ca { tls.trustRoots = .file(ca) }
        var configuration = HTTPClient.Configuration(tlsConfiguration: tls, redirectConfiguration: .disallow)
        configuration.tracing.tracer = nil
        let client = HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
        var isFailing = false
        while (try? await Task.sleep(for: settings.delay)) != nil {
            let spans = queue.withLock { queue in
                defer { queue = [] }
                return queue
            }
            for start in stride(from: 0, to: spans.count, by: Self.batch) {
                do {
                    try await send(spans[start...].prefix(Self.batch), client)
                    isFailing = false
                } catch {
                    if !isFailing, !Task.isCancelled { report("\(error)") }
                    isFailing = true
                    Instrument.droppedSpans.count(by: spans.count - start)
                    break
                }
            }
        }
        try await client.shutdown()
    }

    private func send(_ spans: ArraySlice<OTLPSpan.Record>, _ client: HTTPClient) async throws {
        var request = HTTPClientRequest(url: settings.url)
        request.method = .POST
        request.headers = HTTPHeaders(settings.headers + [("content-type", "application/x-protobuf")])
        request.body = .bytes(OTLPEncoding.request(spans, resource: settings.resource))
        let response = try await client.execute(request, timeout: .milliseconds(settings.timeout.wholeMilliseconds))
        guard (200..<300).contains(response.status.code) else {
            throw CoveyError(.unavailable, "the collector responded with status \(response.status.code)")
        }
    }
}
