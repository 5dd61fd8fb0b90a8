import CoveyAPI
import CoveyClient
import CoveyModel
import CoveyRepositories
import FoundationEssentials
import NIOCore
import Synchronization
import Testing

@testable import CoveyHTTP
@testable import CoveyServer

@Suite("Bad HTTP requests", .timeLimit(.minutes(10)))
struct HTTPBadInputTests {
    @Test("each gets a 4xx that names the cause")
    func refusals() async throws {
        try await TestCluster.withHTTP { cluster, http in
            func post(_ body: String, _ headers: String...) -> String {
                http.text("POST", "/v1/vms", headers: headers, body: body)
            }
            func get(_ path: String, _ headers: String...) -> String { http.text("GET", path, headers: headers) }
            let chunked =
                "POST /v1/vms HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer \(http.token ?? "")\r\n"
                + "Transfer-Encoding: chunked\r\n\r\n"
            let megabyte = "100000\r\n" + String(repeating: " ", count: 1 << 20) + "\r\n"
            let cases: [(String, Int, String)] = [
                (post("{"), 400, "not valid JSON"), (post("[]"), 400, "the body must be an object"),
                (post(#"{"imag":"a"}"#), 400, "unknown field \"imag\""),
                (post(#"{"program":{"arguments":["a",1]}}"#), 400, "program.arguments[1] must be a string"),
                (post(#"{"cpus":"2"}"#), 400, "cpus must be a 64-bit integer"),
                (post(#"{"cpus":1e99}"#), 400, "cpus must be"), (post(#"{"ttl":5}"#), 400, "ttl must be a duration"),
                (post(#"{"driver":"xen"}"#), 400, "one of: qemu, firecracker, cloud-hypervisor"),
                (post(#"{"readyProbe":{"tcp":{},"http":{}}}"#), 400, "cannot both be given"),
                (post(#"{"tenant":"team"}"#), 400, "unknown field \"tenant\""),
                (post(String(repeating: "[", count: 100_000)), 400, "nested more than 32"),
                (post("{}", "Content-Type: text/xml"), 415, "must be uncompressed JSON"),
                (post("", "Content-Length: 3000000"), 413, "larger than 2 MiB"),
                (chunked + megabyte + megabyte + megabyte, 413, "larger than 2 MiB"),
                (chunked + "zz\r\n", 400, "not valid HTTP"), ("nonsense\r\n\r\n", 400, "not valid HTTP"),
                (get("/v1/vms", "X: " + String(repeating: "a", count: 20000)), 431, "too large"),
                (get("/v1/vms?label=a"), 400, "unknown parameter \"label\""),
                (get("/v1/vms?labels=a"), 400, "KEY=VALUE"), (get("/v1/vms?pageSize=x"), 400, "pageSize must be"),
                (get("/v1/vms/%zz"), 400, "hexadecimal"), (get("/v1/vms/%ff"), 400, "UTF-8"),
                (get("/v1/vms/a%2Fb"), 404, "a/b"), (get("/v1/nothing"), 404, "no such route"),
                (get("/console/../../etc/passwd.js"), 404, "no such file"),
                (http.text("PUT", "/v1/vms"), 405, "method"),
                (http.text("POST", "/v1/vms/web/stop?force"), 400, "not a query parameter"),
                (http.text("DELETE", "/v1/vms/web", body: "{}"), 400, "takes no body"),
                (get("/v1/vms", "Host: rebound.example"), 421, "not known as"),
                (get("/", "Host: a.example"), 421, "not known"),
                (get("/v1/vms", "Origin: http://127.0.0.1:1"), 403, "other origins"),
                (
                    http.text("GET", "/v1/vms/web/console", headers: RawHTTP.handshake + ["Origin: null"]), 403,
                    "origins"
                ),
            ]
            for (request, status, cause) in cases {
                let response = try await http.raw(request)
                #expect(
                    response.status == status && response.detail.contains(cause), "\(request.prefix(40)): \(response)")
            }
            #expect(try await cluster.repositories.machines.list().items.map(\.spec.wanted) == [.running])
        }
    }

    @Test("a slow head, body or upload gets 408, and the connection ends")
    func slow() async throws {
        var limits = HTTPLimits()
        (limits.request, limits.idle) = (.milliseconds(200), .seconds(5))
        try await TestCluster.withHTTP(http: limits) { _, http in
            let length = ["Content-Length: 10"]
            for (request, cause) in [
                ("GET /v1/vms HTTP/1.1\r\nHo", "headers"),
                (http.text("POST", "/v1/vms", headers: length, body: "{"), "body"),
                (http.text("POST", "/v1/import/image?name=a", headers: length, body: "x"), "upload"),
            ] {
                try await http.connect { connection in
                    try await connection.send(request)
                    let response = try await connection.response()
                    #expect(response.status == 408 && response.detail.contains(cause), "\(response)")
                    #expect(try await connection.read(1) == nil)
                }
            }
        }
    }

    @Test("one connection takes many requests, also pipelined and after an error")
    func keepAlive() async throws {
        try await TestCluster.withHTTP { _, http in
            try await http.connect { connection in
                try await connection.send(
                    http.text("POST", "/v1/vms", body: "{") + http.text("GET", "/v1/vms/web/logs")
                        + http.text("HEAD", "/healthz") + http.text("GET", "/v1/version"))
                #expect(try await connection.response().status == 400)
                #expect(try await connection.response().body == "console\n")
                #expect(try await connection.head().status == 200)
                #expect(try await connection.response()["version"] == .string("1.2.3"))
            }
        }
    }
}
