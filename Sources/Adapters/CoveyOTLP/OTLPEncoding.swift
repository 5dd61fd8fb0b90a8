internal import CoveyTelemetry
internal import Tracing

/// The protobuf encoding of an `ExportTraceServiceRequest`. The field numbers are those of opentelemetry-proto 1.x.
struct OTLPEncoding {
    private var bytes: [UInt8] = []

    static func request(_ spans: some Sequence<OTLPSpan.Record>, resource: [String: String]) -> [UInt8] {
        var request = OTLPEncoding()
        request.message(1) { resourceSpans in
            resourceSpans.message(1) { own in
                for (key, value) in resource.sorted(by: <) { own.attribute(1, key, .string(value)) }
            }
            resourceSpans.message(2) { scopeSpans in
                scopeSpans.message(1) { $0.field(1, "covey".utf8) }
                for span in spans { scopeSpans.message(2) { $0.write(span) } }
            }
        }
        return request.bytes
    }

    private mutating func write(_ span: OTLPSpan.Record) {
        field(1, Self.bytes(span.id.trace.bigEndian))
        field(2, Self.bytes(span.id.span.bigEndian))
        if let parent = span.parent { field(4, Self.bytes(parent.bigEndian)) }
        field(5, span.name.utf8)
        number(6, [SpanKind.server: 2, .client: 3, .producer: 4, .consumer: 5][span.kind] ?? 1)
        for (tag, time) in [(7, span.start), (8, span.end ?? span.start)] as [(UInt64, UInt64)] {
            varint(tag << 3 | 1)
            bytes += Self.bytes(time.littleEndian)
        }
        // swift-format-ignore: ReplaceForEachWithForLoop
        span.attributes.forEach { attribute(9, $0, $1) }
        guard let status = span.status else { return }
        message(15) { own in
            own.field(2, (status.message ?? "").utf8)
            own.number(3, status.code == .ok ? 1 : 2)
        }
    }

    private mutating func attribute(_ tag: UInt64, _ key: String, _ value: SpanAttribute) {
        let text = if case .string(let text) = value { text } else { "\(value)" }
        message(tag) { pair in
            pair.field(1, key.utf8)
            pair.message(2) { $0.field(1, text.utf8) }
        }
    }

    private mutating func message(_ tag: UInt64, _ build: (inout OTLPEncoding) -> Void) {
        var inner = OTLPEncoding()
        build(&inner)
        field(tag, inner.bytes)
    }

    private mutating func field(_ tag: UInt64, _ content: some Collection<UInt8>) {
        varint(tag << 3 | 2)
        varint(UInt64(content.count))
        bytes += content
    }

    private mutating func number(_ tag: UInt64, _ value: UInt64) {
        varint(tag << 3)
        varint(value)
    }

    private mutating func varint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(rest & 0x7F) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(rest))
    }

    private static func bytes(_ value: some FixedWidthInteger) -> [UInt8] { withUnsafeBytes(of: value) { Array($0) } }
}
