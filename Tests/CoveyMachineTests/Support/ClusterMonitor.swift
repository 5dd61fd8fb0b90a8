import CoveyModel
import CoveySystem
import FoundationEssentials
import Glibc
import Testing

/// Debian's Prometheus and a trace collector, in the namespace of a ``LocalCluster``'s first host. They end with it.
struct ClusterMonitor {
    struct Span: Decodable {
        let node, name, trace, id, parent: String
    }

    static let settings = [
        "COVEY_HTTP_LISTEN": "0.0.0.0:9443", "OTEL_EXPORTER_OTLP_ENDPOINT": "http://192.0.2.1:4318",
        "OTEL_BSP_SCHEDULE_DELAY": "500", "COVEY_LOG_FORMAT": "json",
    ]
    static let tools = "\(Programs.checkout)/.build/monitoring"
    static let files = "\(Programs.checkout)/packaging/monitoring"

    private static let collector = """
        import http.server, json
        from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                assert self.path == "/v1/traces"
                for group in ExportTraceServiceRequest.FromString(self.rfile.read(int(self.headers["content-length"]))).resource_spans:
                    node = {a.key: a.value.string_value for a in group.resource.attributes}["service.instance.id"]
                    for s in group.scope_spans[0].spans:
                        assert 0 < s.start_time_unix_nano <= s.end_time_unix_nano
                        print(json.dumps(dict(node=node, name=s.name, trace=s.trace_id.hex(), id=s.span_id.hex(), parent=s.parent_span_id.hex())), flush=True)
                self.wfile.write(b"HTTP/1.0 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n")
        http.server.HTTPServer(("192.0.2.1", 4318), Handler).serve_forever()
        """

    private let cluster: LocalCluster
    private let directory: String

    /// Starts both, with the configuration that Covey ships.
    init(_ cluster: LocalCluster) async throws {
        (self.cluster, directory) = (cluster, "\(cluster.directory)/monitor")
        try makeFolder(directory)
        try await cluster.a.succeed("role", "create", "prometheus", "--allow", "metrics:read")
        let token = try await cluster.a.succeed(
            "token", "create", "prometheus", "--role", "prometheus", "--all-tenants", "-q"
        ).bytes
        var configuration = try readText("\(Self.files)/prometheus.yml").replacing("15s", with: "2s")
        for host in cluster.hosts { configuration.replace("host-\(host.name).example.com", with: host.address) }
        for (name, bytes) in [
            "covey-token": token, "covey-ca.pem": try await cluster.a.succeed("auth", "ca").bytes,
            "prometheus.yml": Array(configuration.utf8),
            "covey-alerts.yml": try readFile("\(Self.files)/covey-alerts.yml"),
            "collector.py": Array(Self.collector.utf8),
        ] { try writeFileAtomically("\(directory)/\(name)", bytes) }
        try await shell(
            """
            \(Self.tools)/usr/bin/prometheus --config.file prometheus.yml --storage.tsdb.path data \
                --web.listen-address 127.0.0.1:9090 </dev/null >../prometheus.log 2>&1 &
            echo $! >pids
            \(Self.tools)/bin/python3 collector.py </dev/null >spans 2>../collector.log &
            echo $! >>pids
            """)
    }

    /// Stops both before the cluster ends.
    func stop() async throws { try await shell("xargs kill <pids") }

    @discardableResult
    func shell(_ script: String) async throws -> Outcome {
        try await cluster.a.shell("cd \(directory); export no_proxy='*'; \(script)")
    }

    /// The values of a PromQL query; none while Prometheus starts.
    func query(_ expression: String) async throws -> [String] {
        try writeFileAtomically("\(directory)/query", Array(expression.utf8))
        return try await shell(
            "curl -s 127.0.0.1:9090/api/v1/query --data-urlencode query@query | jq -r '.data.result[].value[1]'"
        ).lines
    }

    /// Waits until a query has these values.
    func expect(_ expression: String, _ values: String...) async throws {
        var last: [String] = []
        do {
            try await eventually(expression, within: .seconds(120)) {
                last = try await query(expression)
                return last == values
            }
        } catch { throw CoveyError(.deadline, "\(expression) is \(last), not \(values)") }
    }

    func spans() throws -> [Span] {
        try readFile("\(directory)/spans", limit: 64 << 20).split(separator: 10, omittingEmptySubsequences: false)
            .dropLast().map {
                try JSONDecoder().decode(Span.self, from: Data($0))
            }
    }
}
