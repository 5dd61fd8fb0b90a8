import CoveyModel
import CoveyNetwork
import CoveyTesting
import FoundationEssentials
import NIOCore
import NIOEmbedded
import Testing

@testable import CoveyProxy

/// A relay between two channels in memory, as it is after the TLS handshakes.
private struct Relay {
    static let value = "the-real-value"
    static let token = Secret.placeholder(for: "key")

    let guest: EmbeddedChannel
    let server: EmbeddedChannel
    let state = ProxyState()
    let id = MachineID(time: Timestamp(milliseconds: 1), random: (1, 1))
    var machine = ProxiedMachine()

    init(_ policy: String = "api.example", verified: String? = "api.example") throws {
        let loop = EmbeddedEventLoop()
        guest = EmbeddedChannel(loop: loop)
        server = EmbeddedChannel(loop: loop)
        let source = try SocketAddress(ipAddress: "10.0.0.2", port: 1)
        machine.policies[try #require(IPAddress(socket: source))] = EgressPolicy(policy)
        machine.secrets["key"] = DecryptedSecret(
            hosts: [try HostPattern(checking: "api.example")], value: SecretValue(Self.value))
        try apply()
        let destination = try SocketAddress(ipAddress: "192.0.2.1", port: 443)
        let connection = try #require(Connection(from: source, to: destination, entrance: .general, state: state))
        let relay = HTTPRelay(connection, verifiedName: verified)
        let ends = [Splice(), Splice()]
        ends[0].join(ends[1])
        try guest.pipeline.syncOperations.addHandlers(relay.guestHandlers + [ends[0]])
        try server.pipeline.syncOperations.addHandlers(relay.serverHandlers + [ends[1]])
    }

    /// Returns the details of the log.
    @discardableResult
    func apply() throws -> [String] {
        let reply = try state.handle(ProxyRequest(changed: [id: machine]), ports: ProxyPorts(general: 1, scoped: 2))
        return reply.records[id, default: []].compactMap(\.attempt.detail)
    }

    /// What the server gets.
    func send(_ text: String) -> String { pass(Array(text.utf8), from: guest, to: server) }

    /// What the guest gets.
    func respond(_ text: String) -> String { pass(Array(text.utf8), from: server, to: guest) }

    func pass(_ bytes: [UInt8], from: EmbeddedChannel, to: EmbeddedChannel) -> String {
        _ = try? from.writeInbound(ByteBuffer(bytes: bytes))
        var text = ""
        while let part = try? to.readOutbound(as: ByteBuffer.self) { text += String(buffer: part) }
        return text
    }

    func close() {
        for channel in [guest, server] { _ = try? channel.finish(acceptAlreadyClosed: true) }
    }
}

private func request(_ line: String = "GET /", _ headers: String..., host: String = "api.example") -> String {
    (["\(line) HTTP/1.1", "Host: \(host)"] + headers + ["", ""]).joined(separator: "\r\n")
}

@Suite("HTTP through the egress proxy") struct RelayTests {
    private let ok = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

    @Test("a value goes only into the headers of credentials, and is taken out of response headers")
    func substitution() throws {
        var relay = try Relay()
        defer { relay.close() }
        func message(_ secret: String) -> String {
            let basic = Data("user:\(secret)".utf8).base64EncodedString()
            return request(
                "POST /\(Relay.token)", "X-Key: \(secret)", "X-Api-Version: \(Relay.token)",
                "Authorization: Basic \(basic)",
                "Content-Length: \(Relay.token.count)") + Relay.token
        }
        #expect(relay.send(message(Relay.token)) == message(Relay.value))
        #expect(
            relay.respond("HTTP/1.1 204 No Content\r\nX: \(Relay.value)\u{301}\r\n\r\n").contains(
                "X: \(Relay.token)\u{301}"))
        #expect(relay.send(request("TRACE /", "X-Key: \(Relay.token)")).contains(Relay.token))
        relay.machine.secrets = [:]
        #expect(try relay.apply().joined().contains("sent secret key"))
        #expect(relay.send(message(Relay.token)) == message(Relay.token))
    }

    @Test("the log says where a secret's placeholder has stayed, and which part of a request no rule allows")
    func reasons() throws {
        let relay = try Relay("GET|PUT https://api.example/@acme/*")
        defer { relay.close() }
        let head = request("PUT /@acme%2ftool?key=\(Relay.token)", "Content-Length: \(Relay.token.count)")
        for part in [head + Relay.token.prefix(5), String(Relay.token.dropFirst(5))] {
            #expect(relay.send(part) == part)
        }
        #expect(relay.send(request("GET /@other%2ftool")) == "")
        let details = try relay.apply()
        for reason in ["in the URL", "in the body", "because of its path"] {
            #expect(details.contains { $0.hasSuffix(reason) }, "\(details)")
        }
    }

    @Test("another host and plain HTTP get no value, also by a header rule", arguments: [nil, "other.example"])
    func misdirected(_ verified: String?) throws {
        var relay = try Relay("open", verified: verified)
        defer { relay.close() }
        relay.machine.headers = [
            HeaderRule(host: try HostPattern(checking: "*.example"), name: "Y", value: "${secrets.key}")
        ]
        try relay.apply()
        let text = request("GET /", "X-Key: \(Relay.token)", host: verified ?? "api.example")
        #expect(relay.send(text) == text)
        #expect(try relay.apply().joined().contains("not replaced"))
    }

    @Test("a refused request does not reach the server, and is answered in its turn")
    func refusals() throws {
        let cases = [
            request("GET /v1/", host: "other.example"): 421, request("GET /v1/", "Host: other.example"): 400,
            request("GET /v1/", host: "api.example:1@other.example"): 400,
            request("GET https://other.example/v1/"): 400,
            request("CONNECT other.example:443"): 400, request("GET /v1/", "Transfer-Encoding: gzip, chunked"): 400,
            request("DELETE /v1/"): 403, request("GET /v2/"): 403, request("GET /v1/%252e%2E/v2"): 403,
            request("GET /v1/..;/v2"): 403,
        ]
        for (text, status) in cases {
            let relay = try Relay("GET https://api.example/v1/*")
            defer { relay.close() }
            #expect(relay.send(request("GET /v1/a", "X-HTTP-Method-Override: DELETE") + text) == request("GET /v1/a"))
            #expect(relay.respond(ok).hasPrefix(ok + "HTTP/1.1 \(status) "), "\(text)")
        }
    }

    @Test("framing is kept, and only an accepted upgrade ends the checks")
    func framing() throws {
        let relay = try Relay()
        defer { relay.close() }
        let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
        let exchanges = [
            (request("HEAD /"), chunked),
            (request("PUT /", "Expect: 100-continue", "Transfer-Encoding: chunked"), "HTTP/1.1 100 Continue\r\n\r\n"),
            ("1\r\na\r\n0\r\n\r\n", chunked + "1\r\nb\r\n0\r\nSum: 1\r\n\r\n"),
            (
                request("GET /", "Connection: Upgrade", "Upgrade: websocket"),
                "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nearly"
            ),
            (Relay.token, "\0raw"),
        ]
        for (sent, answer) in exchanges {
            #expect(relay.send(sent) == sent)
            #expect(relay.respond(answer) == answer)
        }
        let declined = try Relay()
        defer { declined.close() }
        #expect(
            declined.send(request("GET /", "Connection: Upgrade", "Upgrade: h2c") + request(host: "other.example"))
                == request("GET /", "Connection: Upgrade"))
        #expect(declined.respond(ok).contains("Connection: close"))
        let smuggling = try Relay()
        defer { smuggling.close() }
        let withBody = request("GET /", "Content-Length: 1") + "P"
        #expect(smuggling.send(withBody + request("GET /", "X-Key: \(Relay.token)")) == withBody)
    }

    @Test("no request sends the value to another host, and no response crashes the proxy")
    func fuzz() throws {
        let corpus = [
            request("GET https://api.example/a", "X-Key: \(Relay.token)") + "|" + ok,
            request("PUT /", "Transfer-Encoding: chunked")
                + "1\r\na\r\n0\r\nA: b\r\n\r\n|HTTP/1.1 100 C\r\n\r\nHTTP/1.0 200 OK\r\n\r\nx",
            request("GET /", "Connection: upgrade", "Upgrade: x", "Authorization: Basic eDp5")
                + "|HTTP/1.1 101 S\r\nUpgrade: x\r\n\r\nx|y",
        ]
        for input in Fuzzer(corpus.map { Array($0.utf8) }, rounds: 1000) {
            let relay = try Relay()
            defer { relay.close() }
            for (index, part) in input.bytes.split(separator: UInt8(ascii: "|")).enumerated() {
                let ends = index.isMultiple(of: 2) ? [relay.guest, relay.server] : [relay.server, relay.guest]
                let text = relay.pass(Array(part), from: ends[0], to: ends[1])
                #expect(
                    !text.contains(Relay.value)
                        || ends[1] === relay.server && text.lowercased().contains("host: api.example"))
            }
        }
    }
}
