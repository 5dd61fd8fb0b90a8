package import Tracing

/// Identifies a span across processes. Source: W3C Trace Context, level 1.
package struct TraceContext: Hashable, Sendable {
    /// The header, and gRPC metadata key, that carries it.
    package static let header = "traceparent"

    /// The trace.
    package var trace: UInt128
    /// The span.
    package var span: UInt64
    /// Whether the trace is recorded.
    package var isSampled: Bool

    /// Puts the parts together.
    package init(trace: UInt128, span: UInt64, isSampled: Bool) {
        (self.trace, self.span, self.isSampled) = (trace, span, isSampled)
    }

    /// Reads a header; nil if it is not valid.
    package init?(traceparent: String) {
        let parts = traceparent.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.prefix(4).map(\.utf8.count) == [2, 32, 16, 2], parts[0] != "ff",
            parts[0] != "00" || parts.count == 4,
            parts.prefix(4).joined().allSatisfy(\.isHexDigit), let trace = UInt128(parts[1], radix: 16), trace != 0,
            let span = UInt64(parts[2], radix: 16), span != 0, let flags = UInt8(parts[3], radix: 16)
        else { return nil }
        self.init(trace: trace, span: span, isSampled: flags & 1 == 1)
    }

    /// 32 hex digits.
    package var traceID: String { Self.hex(trace) }
    /// The header's value.
    package var traceparent: String { "00-\(traceID)-\(Self.hex(span))-\(isSampled ? "01" : "00")" }

    private static func hex(_ value: some FixedWidthInteger) -> String {
        let digits = String(value, radix: 16)
        return String(repeating: "0", count: value.bitWidth / 4 - digits.count) + digits
    }
}

extension InstrumentationContext {
    private enum Key: InstrumentationContextKey { typealias Value = TraceContext }

    /// The span that it belongs to.
    package var trace: TraceContext? {
        get { self[Key.self] }
        set { self[Key.self] = newValue }
    }
}
