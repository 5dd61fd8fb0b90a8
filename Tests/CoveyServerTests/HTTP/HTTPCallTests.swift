import CoveyAPI
import CoveyClient
import CoveyHTTP
import CoveyModel
import CoveyRepositories
import CoveySystem
import FoundationEssentials
import NIOCore
import Synchronization
import Testing

@testable import CoveyServer

@Suite("HTTP calls", .timeLimit(.minutes(10)))
struct HTTPCallTests {
    @Test("a resource is what -o json prints, and a repeated key has no second effect")
    func resources() async throws {
        try await TestCluster.withHTTP { cluster, http in
            let body =
                #"{"image":"base","noNetwork":true,"memoryBytes":134217728,"ttl":"1h30m","labels":{"a":"<é\"\n>"},"#
                + #""restart":{"mode":"on-failure"},"kernel":null}"#
            let first = try await http("POST", "/v1/vms", body, headers: ["Idempotency-Key: k1"])
            let again = try await http("POST", "/v1/vms", body, headers: ["Idempotency-Key: k1"])
            let id = try #require(first["virtualMachine", "metadata", "id"]?.text, "\(first)")
            #expect(again["virtualMachine", "metadata", "id"]?.text == id)
            let stored = try await cluster.local { try await $0.machines.get(id) }
            #expect(stored.spec.memory == .mebibytes(128) && stored.spec.restart == .onFailure(limit: nil))
            #expect(stored.metadata.labels == ["a": "<é\"\n>"])
            #expect(stored.spec.expiresAt == cluster.clock.now.advanced(by: .seconds(5400)))
            #expect(try await http("GET", "/v1/vms/\(id)").body == PrintedValue(encoding: stored).compactJSON + "\n")
        }
    }

    @Test("a change with an old ETag is refused, and so is a condition that cannot be checked")
    func conditions() async throws {
        try await TestCluster.withHTTP { _, http in
            let condition = ["If-Match: \(try #require(try await http("GET", "/v1/vms/web").headers["etag"]))"]
            let changed = try await http("PATCH", "/v1/vms/web", #"{"description":"one"}"#, headers: condition)
            #expect(changed.status == 200)
            #expect(try await http("PATCH", "/v1/vms/web", #"{"description":"two"}"#, headers: condition).status == 412)
            #expect(try await http("DELETE", "/v1/vms/web?force", headers: condition).status == 400)
            let now = try await http("GET", "/v1/vms/web")
            #expect(now["spec", "description"] == .string("one") && now.headers["etag"] == changed.headers["etag"])
        }
    }

    @Test("pages follow each other without gaps, also with a label filter", arguments: [1, 2, 3, 7, 500])
    func pages(size: Int) async throws {
        try await TestCluster.withHTTP { cluster, http in
            let names = ["a", "a-1", "a0", "ab", "b", "c"]
            for (index, name) in names.enumerated().reversed() {
                _ = try await cluster.repositories.machines.create(
                    .standard, name: name, labels: ["odd": "\(index % 2)"], spec: MachineSpec(image: "base"), node: nil,
                    requestID: name)
            }
            for (filter, expected) in [
                ("", names + ["web"]), ("&labels=odd=1", ["a-1", "ab", "c"]), ("&labels=x=", []),
            ] {
                var (found, token) = ([String](), "")
                repeat {
                    let page = try await http("GET", "/v1/vms?pageSize=\(size)&pageToken=\(token)\(filter)")
                    #expect(page["items", "\(size)"] == nil)
                    found += (0..<min(size, 8)).compactMap { page["items", "\($0)", "metadata", "name"]?.text }
                    token = try #require(page["nextPageToken"]?.text)
                } while !token.isEmpty
                #expect(found == expected)
            }
            for name in ["one", "two"] {
                _ = try await http(
                    "POST", "/v1/volumes", #"{"name":"\#(name)","sizeBytes":67108864,"labels":{"n":"\#(name)"}}"#)
            }
            let volumes = try await http("GET", "/v1/volumes?labels=n%3Dtwo")
            #expect(volumes["items", "0", "metadata", "name"] == .string("two") && volumes["items", "1"] == nil)
        }
    }

    @Test("wait returns the operation's result, or its error")
    func waiting() async throws {
        try await TestCluster.withHTTP { cluster, http in
            let operations = cluster.repositories.operations
            for (verb, failure) in [
                ("stop", nil), ("start", CoveyError(.exhausted, "the disk is full", remedy: "prune")),
            ] {
                async let answer = http("POST", "/v1/vms/web/\(verb)?wait", headers: ["Idempotency-Key: \(verb)"])
                func find() async throws -> Operation? {
                    try await operations.list(.standard).items.first { $0.spec.requestID == verb }
                }
                try await until { try await find() != nil }
                let web = try await cluster.repositories.machines.get(.standard, "web")
                try await cluster.repositories.machines.updateStatus(web.metadata.id) { $0.phase = .stopped }
                try await operations.updateStatus(try #require(try await find()).metadata.id) {
                    ($0.state, $0.error) = (failure == nil ? .succeeded : .failed, failure)
                }
                let response = try await answer
                if failure == nil {
                    #expect(response["virtualMachine", "status", "phase"] == .string("stopped"), "\(response)")
                } else {
                    #expect(response.status == 409 && response["remedy"] == .string("prune"), "\(response)")
                }
            }
        }
    }

    @Test("a throttled caller gets 429 and the time to wait")
    func throttling() async throws {
        var limits = TestCluster.generous
        limits.reads = 1
        try await TestCluster.withHTTP(limits: limits) { _, http in
            let responses = try await withThrowingTaskGroup { group in
                for _ in 0..<60 { group.addTask { try await http("GET", "/v1/version") } }
                return try await group.reduce(into: []) { $0.append($1) }
            }
            let refused = try #require(responses.first { $0.status != 200 })
            #expect(refused.status == 429 && refused.headers["retry-after"].flatMap { Int($0) } ?? 0 >= 1)
            #expect(refused.headers["content-type"] == "application/problem+json")
            #expect(refused["remedy"]?.text?.contains("api.limits.reads") == true)
        }
    }

    @Test("a command returns its output and exit code, also through another node, and is audited")
    func command() async throws {
        try await TestCluster.withHTTP(nodes: 2) { cluster, first in
            cluster.hosts[1].gateway.state.withLock { $0.commands = [] }
            let http = try await cluster.http(first.token, on: "b")
            let long = String(repeating: "é", count: 50000)
            let done = try await http("POST", "/v1/vms/web/exec", #"{"command":["false"],"stdin":"\#(long)"}"#)
            #expect(done["exitCode"] == .integer(1) && done["stdout"] == .string(long))
            let killed = try await http("POST", "/v1/vms/web/exec", #"{"command":["cat"],"timeout":"50ms"}"#)
            #expect(killed["exitCode"] == .integer(137) && killed["timedOut"] == .bool(true))
            #expect(try await http("POST", "/v1/vms/web/exec", #"{"command":["missing"]}"#).status == 404)
            let audit = try await http("GET", "/v1/audit").body
            #expect(audit.contains(#""method":"VirtualMachines/Exec""#) && audit.contains(#""source":"127.0.0.1:"#))
        }
    }

    @Test("an event stream follows changes, and ends with an error when its token is revoked")
    func events() async throws {
        try await TestCluster.withHTTP { cluster, http in
            #expect(try await http("GET", "/v1/watch/vms?name=absent").status == 404)
            try await http.open("/v1/watch/vms") { head, stream in
                #expect(head.headers["content-type"] == "text/event-stream")
                #expect(try await stream.event().hasPrefix(#"data: {"changed":{"metadata""#))
                #expect(try await stream.event().hasPrefix(#"data: {"synced":true"#))
                try await cluster.addMachine("next", in: "default")
                #expect(try await stream.event().contains(#""name":"next""#))
                try await cluster.local { _ = try await $0.access.deleteToken(http.token ?? "") }
                var event = ""
                while !event.hasPrefix("event:") { event = try await stream.event() }
                #expect(event.hasPrefix("event: error\ndata: {\"status\":401"))
                #expect(try await stream.chunk() == "")
            }
        }
    }

    @Test("logs are text or events, streams do not keep other calls out, and a client that leaves frees its stream")
    func logs() async throws {
        var limits = TestCluster.generous
        limits.streams = 1
        try await TestCluster.withHTTP(limits: limits) { _, http in
            #expect(try await http("GET", "/v1/vms/web/logs").body == "console\n")
            let events = try await http("GET", "/v1/vms/web/logs", headers: ["Accept: text/event-stream"]).body
            #expect(
                events.replacing(":\n\n", with: "")
                    == "data: {\"stream\":\"console\",\"text\":\"console\\n\"}\n\nevent: end\ndata: {}\n\n")
            let second = try await http.open("/v1/vms/web/logs?follow") { _, _ in
                let version = try await http("GET", "/v1/version")
                #expect(version.status == 200)
                return try await http("GET", "/v1/vms/web/logs")
            }
            #expect(second.status == 429)
            try await until { try await http("GET", "/v1/vms/web/logs").status == 200 }
        }
    }

    @Test("a node that has no room for more streams still answers other calls")
    func fullOfStreams() async throws {
        let limits = HTTPLimits()
        limits.freeStreams.use { $0 = 1 }
        try await TestCluster.withHTTP(http: limits) { _, http in
            let statuses = try await http.open("/v1/vms/web/logs?follow") { _, _ in
                try await [http("GET", "/v1/vms/web/logs").status, http("GET", "/v1/vms/web").status]
            }
            #expect(statuses == [429, 200])
            try await until { try await http("GET", "/v1/vms/web/logs").status == 200 }
        }
    }

    @Test("text that is split within a character is put together")
    func chunks() {
        let bytes = Array("aé€😀z".utf8)
        for cut in bytes.indices {
            var decoder = UTF8Chunks()
            #expect(decoder.decode(bytes[..<cut]) + decoder.decode(bytes[cut...]) == "aé€😀z")
        }
    }

    @Test("a WebSocket carries bytes, control messages, and at last the exit or an error")
    func sockets() async throws {
        try await TestCluster.withHTTP { _, http in
            let path = "/v1/vms/web/terminal?program.arguments=sh&program.terminal=true"
            #expect(try await http("GET", path).status == 426)
            #expect(
                try await http("GET", path.replacing("web", with: "absent"), headers: RawHTTP.handshake).status == 404)
            try await http.open(path, headers: RawHTTP.handshake) { head, socket in
                #expect(head.status == 101 && head.headers["sec-websocket-accept"] == "Bz3qJYTGdOe8gUSpLosEdiLKDrk=")
                #expect(try await socket.frame().hasPrefix(#"1 {"started":"#))
                for line in 0..<100 { try await socket.frame(2, "\(line)") }
                for line in 0..<100 { #expect(try await socket.frame() == "2 \(line)") }
                try await socket.frame(9, "there?")
                #expect(try await socket.frame() == "10 there?")
                try await socket.frame(1, #"{"resize":{"columns":9,"rows":3}}"#)
                #expect(try await socket.frame() == #"1 {"stderr":"OXgzCg=="}"#)
                try await socket.frame(1, #"{"end":true}"#)
                #expect(try await socket.frame() == #"1 {"exited":{"code":0,"timedOut":false}}"#)
                #expect(try await socket.frame() == "8 1000")
            }
            try await http.open("/v1/vms/web/dial?port=80", headers: RawHTTP.handshake) { _, socket in
                try await socket.frame(1, #"{"nonsense":1}"#)
                #expect(try await socket.frame().contains(#"{"error":{"status":400"#))
                #expect(try await socket.frame() == "8 1008")
            }
            try await http.open("/v1/vms/web/console", headers: RawHTTP.handshake) { _, socket in
                try await socket.channel.writeAndFlush(
                    ByteBuffer(bytes: [0x82, 0xFF, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]))
                var frame = ""
                while !frame.hasPrefix("8 ") { frame = try await socket.frame() }
                #expect(frame == "8 1009")
            }
        }
    }

    @Test("an upload is split into a kernel and its modules, and one that is cut off is discarded")
    func uploads() async throws {
        try await TestCluster.withHTTP { cluster, http in
            let gateway = cluster.hosts[0].gateway
            try await http.connect { connection in
                try await connection.send(
                    http.text("POST", "/v1/import/image?name=cut", headers: ["Content-Length: 100"], body: "half"))
                try await until { gateway.state.withLock { $0.spooled.values.contains { !$0.isEmpty } } }
            }
            try await until { gateway.state.withLock { !$0.discarded.isEmpty } }
            #expect(gateway.state.withLock { $0.finished.isEmpty })
            try await http.open(
                "/v1/import/kernel?name=mine&fileSize=6", method: "POST",
                headers: ["Expect: 100-continue", "Content-Length: 13"]
            ) { head, connection in
                #expect(head.status == 100)
                try await connection.send("kernelmodules")
                #expect(try await connection.response()["kernel", "metadata", "name"] == .string("mine"))
            }
            let parts = gateway.state.withLock { $0.spooled.values.flatMap(\.values) }
            #expect(Set(parts.map { String(decoding: $0, as: UTF8.self) }) == ["kernel", "modules"])
        }
    }

    @Test("the schema of every model type is found in full")
    func schemas() throws {
        let schemas = MessageSchemas()
        let document = OpenAPIDocument(try Endpoint.all(APITypes()), version: "1").document(schemas)
        #expect(schemas.models.incomplete == [])
        let phase = document["components"]?["schemas"]?["MachineStatus"]?["properties"]?["phase"]?["enum"]
        #expect(phase?.compactJSON.contains(#""running""#) == true)
    }
}
