import CoveyModel
import Testing

@testable import CoveyOTLP
@testable import CoveyTelemetry

@Suite struct TelemetryTests {
    @Test("a traceparent is read only in its valid form")
    func traceparent() {
        let valid = "00-0af7651916cd43dd8448eb211c80319c-00ad6b7169203331-01"
        #expect(TraceContext(traceparent: valid)?.traceparent == valid)
        let zero = valid.replacing("0af7651916cd43dd8448eb211c80319c", with: String(repeating: "0", count: 32))
        for text in ["", "-", zero, valid + "-x", "ff" + valid.dropFirst(2), valid.replacing("00ad", with: "+0ad")] {
            #expect(TraceContext(traceparent: text) == nil, "\(text)")
        }
    }

    @Test("label values are escaped, and a metric's series are bounded")
    func families() {
        var family = MetricFamily("m", .gauge, "help")
        for number in 0...MetricFamily.seriesLimit { family.add(number, ["l": "a\"\\\n"]) }
        let lines = family.text.split(separator: "\n")
        #expect(lines[2] == #"m{l="a\"\\\n"} 0"# && lines.count == MetricFamily.seriesLimit + 2)
    }

    @Test("the OTEL variables turn the exporter on and off, and a bad one is named")
    func settings() throws {
        func read(_ values: [String: String]) throws -> OTLPSettings? {
            try OTLPSettings(
                environment: Dictionary(uniqueKeysWithValues: values.map { ("OTEL_\($0)", $1) }), node: "a")
        }
        #expect(try read([:]) == nil)
        #expect(try read(["EXPORTER_OTLP_ENDPOINT": "http://c", "SDK_DISABLED": "TRUE"]) == nil)
        #expect(try read(["TRACES_EXPORTER": "otlp"])?.url == "http://localhost:4318/v1/traces")
        let settings = try read([
            "EXPORTER_OTLP_TRACES_ENDPOINT": "https://c/t", "EXPORTER_OTLP_HEADERS": "key=a%20b", "SERVICE_NAME": "x",
            "TRACES_SAMPLER": "traceidratio", "TRACES_SAMPLER_ARG": "0.25",
        ])
        #expect(settings?.url == "https://c/t" && settings?.headers.first?.1 == "a b" && settings?.ratio == 0.25)
        #expect(settings?.resource["service.name"] == "x" && settings?.followsParent == false)
        for (name, value) in [
            "EXPORTER_OTLP_PROTOCOL": "grpc", "EXPORTER_OTLP_ENDPOINT": "c:4318", "TRACES_SAMPLER": "x",
        ] {
            let error = #expect(throws: CoveyError.self) { try read(["TRACES_EXPORTER": "otlp", name: value]) }
            #expect(error?.message.contains(name) == true)
        }
    }
}
