package import CoveyModel
internal import Foundation

/// Where and how spans are sent. Source: the OpenTelemetry specification of SDK and OTLP exporter environment variables.
package struct OTLPSettings: Sendable {
    /// The URL that takes the spans.
    package let url: String
    let headers: [(String, String)]
    let timeout: Duration
    /// A PEM file of the collector's CAs; nil is the host's.
    let ca: String?
    let resource: [String: String]
    /// The share of traces that is recorded.
    let ratio: Double
    /// Whether a span with a parent follows that one's decision instead.
    let followsParent: Bool
    let delay: Duration
    let queueLimit: Int

    /// Nil if no exporter is asked for. Errors: ``ErrorCode/invalid`` naming the variable.
    ///
    /// - Parameter node: The node's name.
    package init?(environment: [String: String], node: String) throws(CoveyError) {
        func value(_ name: String) -> String? { environment["OTEL_\(name)"].flatMap { $0.isEmpty ? nil : $0 } }
        func exporter(_ name: String) -> String? {
            value("EXPORTER_OTLP_TRACES_\(name)") ?? value("EXPORTER_OTLP_\(name)")
        }
        func refusal(_ name: String, _ remedy: String) -> CoveyError {
            CoveyError(.invalid, "OTEL_\(name) has a value that Covey cannot use", remedy: remedy)
        }
        func number(_ text: String?, _ name: String, _ standard: Int) throws(CoveyError) -> Int {
            guard let number = text.map({ Int($0) }) ?? standard, (1...3_600_000).contains(number) else {
                throw refusal(name, "use a whole number from 1 to 3600000")
            }
            return number
        }
        let kind = value("TRACES_EXPORTER")?.lowercased()
        guard value("SDK_DISABLED")?.lowercased() != "true", kind != "none", kind != nil || exporter("ENDPOINT") != nil
        else { return nil }
        guard kind ?? "otlp" == "otlp" else { throw refusal("TRACES_EXPORTER", "use otlp or none") }
        guard exporter("PROTOCOL") ?? "http/protobuf" == "http/protobuf" else {
            throw refusal("EXPORTER_OTLP_PROTOCOL", "use http/protobuf, which collectors take at port 4318")
        }
        let base = value("EXPORTER_OTLP_ENDPOINT") ?? "http://localhost:4318"
        url = value("EXPORTER_OTLP_TRACES_ENDPOINT") ?? "\(base)\(base.hasSuffix("/") ? "" : "/")v1/traces"
        guard let parsed = URL(string: url), ["http", "https"].contains(parsed.scheme), parsed.host != nil else {
            throw refusal("EXPORTER_OTLP_ENDPOINT", "use a URL such as http://collector:4318")
        }
        (headers, ca) = (Self.pairs(exporter("HEADERS")), exporter("CERTIFICATE"))
        timeout = .milliseconds(try number(exporter("TIMEOUT"), "EXPORTER_OTLP_TIMEOUT", 10000))
        delay = .milliseconds(try number(value("BSP_SCHEDULE_DELAY"), "BSP_SCHEDULE_DELAY", 5000))
        queueLimit = try number(value("BSP_MAX_QUEUE_SIZE"), "BSP_MAX_QUEUE_SIZE", 2048)
        var resource = ["service.name": "covey", "service.version": CoveyVersion.current, "service.instance.id": node]
        resource.merge(Self.pairs(value("RESOURCE_ATTRIBUTES"))) { $1 }
        if let name = value("SERVICE_NAME") { resource["service.name"] = name }
        self.resource = resource
        let sampler = value("TRACES_SAMPLER")?.lowercased() ?? "parentbased_always_on"
        followsParent = sampler.hasPrefix("parentbased_")
        let share = Double(value("TRACES_SAMPLER_ARG") ?? "1") ?? -1
        let ratios: [String: Double] = ["always_on": 1, "always_off": 0, "traceidratio": share]
        guard let ratio = ratios[String(sampler.trimmingPrefix("parentbased_"))], (0...1).contains(ratio) else {
            throw refusal(
                "TRACES_SAMPLER",
                "use always_on, always_off or traceidratio, with or without parentbased_, and a ratio from 0 to 1")
        }
        self.ratio = ratio
    }

    /// Reads `key=value,key=value` with percent escapes.
    private static func pairs(_ text: String?) -> [(String, String)] {
        (text ?? "").split(separator: ",").compactMap { pair in
            let parts = pair.split(separator: "=", maxSplits: 1).map { $0.trimmingCharacters(in: .whitespaces) }
            return parts.count == 2 ? (parts[0], parts[1].removingPercentEncoding ?? parts[1]) : nil
        }
    }
}
