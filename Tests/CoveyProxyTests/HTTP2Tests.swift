import CoveyModel
import CoveyNetwork
import CoveyTesting
import NIOCore
import NIOEmbedded
import NIOHPACK
import NIOHTTP2
import Testing

@testable import CoveyProxy

/// A client and a server that speak in frames, and a relay between them, all in memory.
private final class Peers {
    static let value = "the-real-value"
    static let token = Secret.placeholder(for: "key")

    let loop = EmbeddedEventLoop()
    let client: EmbeddedChannel
    let guest: EmbeddedChannel
    let upstream: EmbeddedChannel
    let server: EmbeddedChannel
    let state = ProxyState()
    let id = MachineID(time: Timestamp(milliseconds: 1), random: (1, 1))
    var machine = ProxiedMachine()

    init(_ policy: String = "api.example") throws {
        client = EmbeddedChannel(handler: NIOHTTP2Handler(mode: .client, headerBlockValidation: .disabled), loop: loop)
        guest = EmbeddedChannel(loop: loop)
        server = EmbeddedChannel(handler: NIOHTTP2Handler(mode: .server), loop: loop)
        let end = Splice()
        upstream = EmbeddedChannel(handler: end, loop: loop)
        let source = try SocketAddress(ipAddress: "10.0.0.2", port: 1)
        let destination = try SocketAddress(ipAddress: "192.0.2.1", port: 443)
        for channel in [client, guest, upstream, server] { channel.connect(to: destination, promise: nil) }
        machine.policies[try #require(IPAddress(socket: source))] = EgressPolicy(policy)
        machine.secrets["key"] = DecryptedSecret(
            hosts: [try HostPattern(checking: "api.example")], value: SecretValue(Self.value))
        _ = try state.handle(ProxyRequest(changed: [id: machine]), ports: ProxyPorts(general: 1, scoped: 2))
        let connection = try #require(Connection(from: source, to: destination, entrance: .general, state: state))
        let relay = try HTTP2Relay(
            connection, verifiedName: "api.example", server: ServerLink(channel: upstream, end: end))
        try guest.pipeline.syncOperations.addHandlers(relay.guestHandlers)
        pump()
    }

    deinit { for channel in [client, guest, upstream, server] { _ = try? channel.finish(acceptAlreadyClosed: true) } }

    /// Returns the details of the log.
    @discardableResult
    func apply() throws -> String {
        let reply = try state.handle(ProxyRequest(changed: [id: machine]), ports: ProxyPorts(general: 1, scoped: 2))
        guest.pipeline.fireUserInboundEventTriggered(RulesChanged())
        pump()
        return reply.records[id, default: []].compactMap(\.attempt.detail).joined(separator: "; ")
    }

    func pump(toClient: Bool = true) {
        var moved = true
        while moved {
            moved = false
            for (from, to) in [(client, guest), (upstream, server), (server, upstream)]
                + (toClient ? [(guest, client)] : [])
            {
                loop.run()
                while let bytes = try? from.readOutbound(as: ByteBuffer.self) {
                    _ = try? to.writeInbound(bytes)
                    moved = true
                }
            }
        }
    }

    func send(_ payload: HTTP2Frame.FramePayload, _ stream: Int, from peer: EmbeddedChannel, toClient: Bool = true) {
        peer.writeAndFlush(HTTP2Frame(streamID: HTTP2StreamID(stream), payload: payload), promise: nil)
        pump(toClient: toClient)
    }

    func request(_ stream: Int, _ changes: [String: String] = [:], ends: Bool = true) {
        let usual = [":method": "POST", ":scheme": "https", ":authority": "api.example", ":path": "/v1/a"]
        let fields = usual.merging(changes) { $1 }.sorted(by: <).map { ($0, $1) }
        send(.headers(.init(headers: HPACKHeaders(fields), endStream: ends)), stream, from: client)
    }

    /// What a peer has received since the last call, one line for each frame that a relay passes on.
    func seen(by peer: EmbeddedChannel) -> [String] {
        var lines: [String] = []
        while let frame = try? peer.readInbound(as: HTTP2Frame.self) {
            let stream = Int(frame.streamID)
            switch frame.payload {
            case .headers(let headers):
                let fields = headers.headers.filter { !$0.name.hasPrefix(":") || $0.name == ":status" }
                lines.append("\(stream) " + fields.map { "\($0.name)=\($0.value)" }.joined(separator: " "))
            case .data(let data): lines.append("\(stream) \(data.data.readableBytes) bytes")
            case .rstStream(let code): lines.append("\(stream) reset \(code.networkCode)")
            case .goAway(let last, _, _): lines.append("goaway \(Int(last))")
            default: break
            }
        }
        return lines
    }
}

@Suite("HTTP/2 through the egress proxy") struct HTTP2Tests {
    private func data(_ count: Int, ends: Bool = false) -> HTTP2Frame.FramePayload {
        .data(.init(data: .byteBuffer(ByteBuffer(repeating: 0, count: count)), endStream: ends))
    }

    private func headers(_ fields: HPACKHeaders, ends: Bool = false) -> HTTP2Frame.FramePayload {
        .headers(.init(headers: fields, endStream: ends))
    }

    @Test("a stream gets the value, and its response and trailers do not reveal it")
    func substitution() throws {
        let peers = try Peers()
        peers.request(1, ["authorization": Peers.token, "te": "trailers", "x-version": Peers.token], ends: false)
        peers.send(data(3, ends: true), 1, from: peers.client)
        #expect(
            peers.seen(by: peers.server) == [
                "1 authorization=\(Peers.value) te=trailers x-version=\(Peers.token)", "1 3 bytes",
            ])
        peers.send(headers([":status": "200", "alt-svc": "h3", "x": Peers.value]), 1, from: peers.server)
        peers.send(data(5), 1, from: peers.server)
        peers.send(headers(["grpc-message": Peers.value], ends: true), 1, from: peers.server)
        #expect(
            peers.seen(by: peers.client) == [
                "1 :status=200 x=\(Peers.token)", "1 5 bytes", "1 grpc-message=\(Peers.token)",
            ])
        #expect(try peers.apply().contains("sent secret key"))
    }

    @Test("each stream is checked, and a refused one neither reaches the server nor ends the others")
    func refusals() throws {
        let peers = try Peers("POST https://api.example/v1/*")
        let cases: [([String: String], String)] = [
            ([":authority": "other.example"], "421"), (["host": "other.example"], "400"), ([":scheme": "http"], "400"),
            ([":path": "/v2"], "403"), ([":path": "/v1/../v2"], "403"), ([":method": "GET"], "403"),
            ([":path": "https://other.example/v1/"], "400"),
        ]
        for (index, (changes, expected)) in cases.enumerated() {
            peers.request(2 * index + 1, changes.merging(["authorization": Peers.token]) { $1 })
            #expect(peers.seen(by: peers.client).first?.contains(expected) == true, "\(changes)")
        }
        peers.request(99, ["x-http-method-override": "DELETE", "a": "b"])
        #expect(peers.seen(by: peers.server) == ["1 a=b"])
        for malformed in [[":path": "/v1/ HTTP/1.1"], ["x": "a\r\nhost: b"], ["transfer-encoding": "chunked"]] {
            let peers = try Peers()
            peers.request(1, malformed)
            #expect(!peers.seen(by: peers.server).contains { $0.hasPrefix("1 ") }, "\(malformed)")
        }
    }

    @Test("a removed secret ends only its streams, and resets pass in both directions")
    func resets() throws {
        let peers = try Peers()
        for stream in [1, 3, 5] { peers.request(stream, stream == 1 ? ["x-key": Peers.token] : [:]) }
        _ = peers.seen(by: peers.server)
        peers.machine.secrets = [:]
        try peers.apply()
        peers.send(.rstStream(.enhanceYourCalm), 3, from: peers.server)
        peers.send(.rstStream(.cancel), 5, from: peers.client)
        #expect(peers.seen(by: peers.client) == ["1 reset 8", "3 reset 11"])
        #expect(peers.seen(by: peers.server) == ["1 reset 8", "5 reset 8"])
        #expect(try peers.apply().contains(Explanation.unanswered))
    }

    @Test("a server that goes away delivers what it has sent, and the guest may repeat the rest")
    func goAway() throws {
        let peers = try Peers()
        peers.request(1, ends: false)
        peers.request(3)
        peers.send(.goAway(lastStreamID: 1, errorCode: .noError, opaqueData: nil), 0, from: peers.server)
        #expect(Set(peers.seen(by: peers.client)) == ["goaway 3", "3 reset 7"])
        peers.send(headers([":status": "413"]), 1, from: peers.server)
        peers.send(data(65_545, ends: true), 1, from: peers.server)
        peers.send(.rstStream(.noError), 1, from: peers.server)
        peers.upstream.close(promise: nil)
        peers.pump()
        #expect(!peers.seen(by: peers.client).contains { $0.contains("reset") })
        for stream in [0, 1] { peers.send(.windowUpdate(windowSizeIncrement: 100), stream, from: peers.client) }
        #expect(peers.seen(by: peers.client) == ["1 10 bytes", "1 reset 0"])
    }

    @Test("a guest that does not read holds up its server, and one with too many streams gets 503")
    func limits() throws {
        let peers = try Peers()
        peers.request(1)
        peers.send(headers([":status": "200"]), 1, from: peers.server)
        var accepted = 0
        for _ in 0..<32 {
            peers.server.writeAndFlush(HTTP2Frame(streamID: 1, payload: data(64 << 10))).assumeIsolated().whenSuccess {
                accepted += 1
            }
            peers.pump()
        }
        #expect((1...16).contains(accepted))
        while peers.state.addStream(of: peers.id) {}
        peers.send(.windowUpdate(windowSizeIncrement: 1 << 20), 0, from: peers.client)
        peers.request(3)
        #expect(peers.seen(by: peers.client).contains { $0.hasPrefix("3 :status=503") })
        #expect(try peers.apply().contains("limit of 1024 HTTP/2 streams"))
    }

    @Test("no bytes of a guest crash the proxy, or send the value to another host")
    func fuzz() throws {
        let recorded = try Peers()
        let fields: HPACKHeaders = [
            ":method": "POST", ":scheme": "https", ":authority": "api.example", ":path": "/", "x-key": Peers.token,
        ]
        for payload in [headers(fields), data(3), headers(["a": "b"], ends: true), .rstStream(.cancel)] {
            recorded.client.writeAndFlush(HTTP2Frame(streamID: 1, payload: payload), promise: nil)
        }
        var corpus: [UInt8] = []
        while let part = try recorded.client.readOutbound(as: ByteBuffer.self) { corpus += part.readableBytesView }
        for input in Fuzzer([corpus], rounds: 300) {
            let peers = try Peers()
            _ = try? peers.guest.writeInbound(ByteBuffer(bytes: input.bytes))
            peers.pump()
            while let frame = try? peers.server.readInbound(as: HTTP2Frame.self) {
                guard case .headers(let sent) = frame.payload, sent.headers.contains(where: { $0.value == Peers.value })
                else { continue }
                #expect(sent.headers[":authority"].allSatisfy { $0.lowercased().hasPrefix("api.example") })
            }
        }
    }
}
