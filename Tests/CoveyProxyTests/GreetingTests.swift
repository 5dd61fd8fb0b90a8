import CoveyTesting
import NIOCore
import NIOEmbedded
import NIOSSL
import Testing

@testable import CoveyProxy

@Suite("The first bytes of a connection") struct GreetingTests {
    private func hello(_ name: String?) throws -> [UInt8] {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.certificateVerification = .none
        configuration.applicationProtocols = name == nil ? [] : ["h2", "x"]
        let channel = EmbeddedChannel(
            handler: try NIOSSLClientHandler(context: NIOSSLContext(configuration: configuration), serverHostname: name)
        )
        channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
        defer { channel.pipeline.fireChannelInactive() }
        return Array(try #require(try channel.readOutbound(as: ByteBuffer.self)).readableBytesView)
    }

    @Test("a server name is found however the ClientHello is split")
    func names() throws {
        let whole = try hello("API.Example.")
        let split: [UInt8] = whole.dropFirst(5).flatMap { [22, 3, 1, 0, 1, $0] }
        for bytes in [whole, split] {
            #expect(Greeting(bytes[...]) == .tls("api.example", protocols: ["h2", "x"]))
            for length in [0, 1, 5, 60, bytes.count - 1] { #expect(Greeting(bytes.prefix(length)) == .incomplete) }
        }
        #expect(Greeting(try hello(nil)[...]) == .tls(nil))
        #expect(Greeting(try hello("other.example:1.api.example")[...]) == .malformed)
    }

    @Test("whatever a server could take for HTTP is HTTP")
    func text() {
        let cases: [String: Greeting] = [
            "GET / HTTP/1.1\r\n": .http, "\r\n\nget  /\thttp/1.0 \n": .http, "GET / HT": .incomplete,
            "GET key\r\n": .other,
            "SSH-2.0-x": .other, "\0\0\0\u{8}": .other, "GET /" + String(repeating: "a", count: Greeting.limit): .http,
        ]
        let tunnel = "CONNECT API.example:443 HTTP/1.1\r\nProxy-Authorization: x\r\n"
        let opened = Greeting.connect(Greeting.Tunnel(host: "api.example", port: 443, length: tunnel.utf8.count + 2))
        let more: [String: Greeting] = [
            tunnel: .incomplete, tunnel + "\r": .incomplete, tunnel + "\r\nearly": opened, tunnel + "\n": .other,
            tunnel + "Content-Length: 9\r\n\r\n": .other, "CONNECT {}\r\n": .other, "PRI * HTTP/2.0\r\n": .http2,
        ]
        for (text, expected) in cases.merging(more, uniquingKeysWith: { $1 }) {
            #expect(Greeting(ArraySlice(text.utf8)) == expected, "\(text.prefix(30))")
        }
    }

    @Test("more bytes never change a verdict")
    func fuzz() throws {
        for input in Fuzzer([try hello("api.example"), Array("GET / HTTP/1.1\r\n".utf8)], rounds: 2000) {
            let bytes = input.bytes
            #expect([.incomplete, Greeting(bytes[...])].contains(Greeting(bytes.prefix(bytes.count * 3 / 4))))
        }
    }
}
